package client_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/middleware"
)

// blockedForAMinute returns a node at which the key k has a block of an hour, which is removed after a minute.
func blockedForAMinute(t *testing.T) *jatah.Node {
	n := node(t, perSecond("api", 10, 10))
	block := jatah.Override{Key: "k", Block: true, Until: time.Now().Add(time.Hour)}
	if err := n.SetOverride(t.Context(), "api", block); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(time.Minute, func() {
		if err := n.RemoveOverride(t.Context(), "api", block); err != nil {
			t.Error(err)
		}
	})
	return n
}

func TestWaitEndsSoonAfterABlockIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.serve("n1", api(blockedForAMinute(t)))
		limiter := l.client(client.Config{}, "n1").Limiter("api")
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
		defer cancel()
		d := limiter.Wait(ctx, key("k"), 1)
		if !errors.Is(d.Err, client.ErrDeadline) || !d.Blocked || d.RetryAfter != time.Hour || time.Since(began) != 0 {
			t.Errorf("with a deadline before the end of the block: %+v", d)
		}
		if err := limiter.Wait(t.Context(), key("k"), 1).Err; err != nil || time.Since(began) > 70*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestAPauseEndsSoonAfterABlockIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, err := middleware.New(blockedForAMinute(t), middleware.Config{Rules: []middleware.Rule{
			{Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.Constant("k")}}}}}})
		if err != nil {
			t.Fatal(err)
		}
		l := newLab(t)
		l.serve("app", e.Middleware(yes))
		c, _ := paced(l, client.TransportConfig{Retry: client.Retry{Attempts: 1}})
		if status, err := get(t.Context(), t, c, "http://app/"); status != http.StatusTooManyRequests {
			t.Errorf("during the block: %d, %v", status, err)
		}
		time.Sleep(61 * time.Second)
		began := time.Now()
		if status, err := get(t.Context(), t, c, "http://app/"); status != http.StatusOK || time.Since(began) != 0 {
			t.Errorf("after the block: %d, %v after %v", status, err, time.Since(began))
		}
	})
}
