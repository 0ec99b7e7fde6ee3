package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// net/http reads the environment once and exempts loopback, so a request could not show this.
func TestThePoolUsesNoProxy(t *testing.T) {
	expect.Equal(t, "has a proxy", newPool(nil, time.Second).(*http.Transport).Proxy != nil, false)
}

func TestDialPassesDeadAddresses(t *testing.T) {
	for _, c := range []struct {
		ips  []string
		took time.Duration
		want error
	}{
		{[]string{"silent", "alive"}, 100 * time.Millisecond, nil},
		{[]string{"refuses", "alive"}, 0, nil},
		{[]string{"silent", "silent", "alive"}, 150 * time.Millisecond, nil},
		{[]string{"refuses", "silent"}, 300 * time.Millisecond, syscall.ECONNREFUSED},
		{[]string{"refuses", "no-descriptor"}, 0, syscall.EMFILE},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &dialer{timeout: 300 * time.Millisecond}
			d.lookup = func(context.Context, string) ([]string, error) { return c.ips, nil }
			d.connect = func(ctx context.Context, _, addr string) (net.Conn, error) {
				switch addr {
				case "silent:80":
					<-ctx.Done()
					return nil, ctx.Err()
				case "refuses:80":
					return nil, syscall.ECONNREFUSED
				case "no-descriptor:80":
					return nil, syscall.EMFILE
				}
				conn, _ := net.Pipe()
				return conn, nil
			}
			begin := time.Now()
			if _, err := d.dial(t.Context(), "tcp", "n1:80"); !errors.Is(err, c.want) || time.Since(begin) != c.took {
				t.Errorf("%v: got %v after %v, want %v after %v", c.ips, err, time.Since(begin), c.want, c.took)
			}
		})
	}
}

func TestATableIsBounded(t *testing.T) {
	var entries table[int]
	for i := range maxTableEntries + 100 {
		entries.put(tableKeyOf(fmt.Append(nil, i)), i, time.Now().Add(time.Hour))
	}
	expect.Equal(t, "entries", len(entries.entries), maxTableEntries)
}

func TestAWaitQueueEndsWithItsBooking(t *testing.T) {
	scale.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c, err := New(Config{Addrs: []string{"n1"}, HTTP: &http.Client{Transport: delaysAMinute{}}})
		if err != nil {
			t.Fatal(err)
		}
		queues := func() int {
			synctest.Wait()
			c.waits.mu.Lock()
			defer c.waits.mu.Unlock()
			return len(c.waits.queues)
		}
		for i := range maxWaitQueues + 10 {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, cancel)
			c.Limiter("api").Wait(ctx, Key{fmt.Sprint(i)}, 1)
		}
		expect.Equal(t, "queues with abandoned bookings", queues(), maxWaitQueues)
		time.Sleep(time.Minute)
		expect.Equal(t, "queues after the delay", queues(), 0)
	})
}

type delaysAMinute struct{}

func (delaysAMinute) RoundTrip(*http.Request) (*http.Response, error) {
	body := strings.NewReader(`{"allowed":true,"delay_ms":60000}`)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
}
