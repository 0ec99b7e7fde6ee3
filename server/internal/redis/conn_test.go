package redis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

func passwords(good ...string) Auth {
	return func(password string) error {
		if !slices.Contains(good, password) {
			return errors.New("unknown")
		}
		return nil
	}
}

func TestPasswords(t *testing.T) {
	inCluster(t, 1, Config{Auth: passwords("old", "kept")}, func(r *ports) {
		old, kept := r.dial(0), r.dial(0)
		old.expect(`
			INCR n -> NOAUTH...
			MULTI -> NOAUTH...
			HELLO 3 -> NOAUTH...
			AUTH wrong -> WRONGPASS...
			HELLO 3 AUTH default wrong -> WRONGPASS...
			INCR n -> NOAUTH...
			AUTH old -> OK
			GET n -> nil
			RESET -> RESET
			INCR n -> NOAUTH...
			AUTH anybody old -> OK`)
		kept.expect("HELLO 3 AUTH default kept -> [server...")
		time.Sleep(2 * time.Minute)
		r.server(0).SetAuth(passwords("kept"))
		old.expect("INCR n -> NOAUTH...\nPING -> (closed)")
		kept.expect("INCR n -> 1")
	})
}

// Client certificates may replace the tokens. A connection from before has shown neither.
func TestTheEndOfPasswordsAdmitsNoOldStranger(t *testing.T) {
	inCluster(t, 1, Config{Auth: passwords("good")}, func(r *ports) {
		stranger := r.dial(0)
		stranger.expect("INCR n -> NOAUTH...")
		r.server(0).SetAuth(nil)
		stranger.expect("INCR n -> NOAUTH...\nPING -> (closed)")
		r.dial(0).expect("INCR n -> 1")
	})
}

func TestBoundsBeforeAuth(t *testing.T) {
	inCluster(t, 1, Config{Auth: passwords("good")}, func(r *ports) {
		large := r.dial(0)
		go fmt.Fprintf(large, "*2\r\n$4\r\nAUTH\r\n$100000\r\n%s", make([]byte, firstBuffer))
		if got := large.read() + large.read(); got != errNoAuth+closed {
			t.Errorf("a large command gets %q", got)
		}
		if n, _ := io.WriteString(r.dial(0), strings.Repeat("x\n", 100_000)); n > firstBuffer {
			t.Errorf("the port took %d bytes from a stranger who reads no replies", n)
		}
		idle := r.dial(0)
		time.Sleep(authTime + time.Second)
		idle.expect("AUTH good -> (closed)")
	})
}

type fromElsewhere struct{ net.Conn }

func (fromElsewhere) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func TestOtherMachinesNeedAPassword(t *testing.T) {
	inCluster(t, 1, Config{Auth: passwords("good")}, func(r *ports) {
		near, far := net.Pipe()
		r.server(0).open(fromElsewhere{far})
		c := &client{t: t, Conn: near}
		c.expect("AUTH good -> OK\nINCR n -> 1")
		r.server(0).SetAuth(nil)
		c.expect("INCR n -> DENIED...\nPING -> (closed)")
	})
}

func TestInputThatEndsTheConnection(t *testing.T) {
	inCluster(t, 1, Config{}, func(r *ports) {
		for input, want := range map[string]string{
			"POST / HTTP/1.1\r\nHost: x\r\n\r\n": "",
			"PUT / HTTP/1.0\r\n\r\n":             "",
			"GET / HTTP/1.1\r\nHost: x\r\n\r\n":  "-" + errArity("get") + "\r\n",
			"GET n\r\n*1\r\n$999999999\r\n":      "$-1\r\n-ERR Protocol error: invalid bulk length\r\n",
		} {
			c := r.dial(0)
			io.WriteString(c, input+"INCR n\r\n")
			if got, _ := io.ReadAll(c); string(got) != want {
				t.Errorf("%q gets %q, want %q", input, got, want)
			}
		}
		r.dial(0).expect("GET n -> nil")
	})
}

func TestClientThatDoesNotReadIsDropped(t *testing.T) {
	scale.SkipIfShort(t)
	inCluster(t, 1, Config{}, func(r *ports) {
		slow, other := r.dial(0), r.dial(0)
		slow.expect("SET large " + strings.Repeat("x", 500<<10) + " -> OK")
		go io.WriteString(slow, strings.Repeat("GET large\r\n", 200)+"INCR n\r\n")
		synctest.Wait()
		other.expect("GET n -> nil")
		time.Sleep(time.Minute)
		if open := r.server(0).snapshot().Connections; open != 1 {
			t.Errorf("%d connections are open, want 1", open)
		}
	})
}

func TestTheClientThatHoldsMostIsEvicted(t *testing.T) {
	scale.SkipIfSmall(t)
	for what, input := range map[string]string{
		"an unfinished command": "*2\r\n$4\r\nECHO\r\n$2000000\r\n" + strings.Repeat("x", 1500_000),
		"an open transaction":   "MULTI\r\n" + strings.Repeat("ECHO "+strings.Repeat("x", 60_000)+"\r\n", 30),
	} {
		inCluster(t, 1, Config{}, func(r *ports) {
			pool := r.smallPool(0)
			quiet := r.dial(0)
			answers := make(chan string, 30)
			for range cap(answers) {
				c := r.dial(0)
				go io.WriteString(c, input)
				go func() {
					all, _ := io.ReadAll(c)
					answers <- string(all)
				}()
				synctest.Wait()
			}
			if s := pool.Stats(); s.Bytes > s.MaxBytes || len(answers) < 10 {
				t.Fatalf("%s: %d clients are evicted: %+v", what, len(answers), s)
			}
			if got := <-answers; !strings.HasSuffix(got, "-"+errEvicted+"\r\n") {
				t.Errorf("%s: the client gets %q", what, got)
			}
			quiet.expect("INCR n -> 1")
			r.dial(0).expect("INCR n -> 2")
		})
	}
}

func TestUnreadRepliesCount(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	inCluster(t, 3, Config{}, func(r *ports) {
		pool := r.smallPool(0)
		quiet := r.dial(0)
		quiet.expect("SET large " + strings.Repeat("x", 500<<10) + " -> OK")
		for range 30 {
			go io.WriteString(r.dial(0), strings.Repeat("GET large\r\n", 5))
		}
		time.Sleep(5 * time.Second)
		if s := pool.Stats(); s.Bytes > s.MaxBytes || s.EvictedForMemory == 0 {
			t.Errorf("got %+v, want evictions and at most MaxBytes", s)
		}
		quiet.expect("INCR n -> 1")
		time.Sleep(35 * time.Second) // a client has 30 s to read
		if s := pool.Stats(); s.Open != 1 || s.Bytes > connections.Base+keptBuffer {
			t.Errorf("only the quiet client is left, but the pool has %+v", s)
		}
	})
}

func TestShutdownAnswersWhatItHasRead(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		c, stuck := r.dial(0), r.dial(0)
		io.WriteString(stuck, "PING\r\n")
		io.WriteString(c, "INCR a\r\nINCR b\r\nINCR c\r\nINCR d\r\n")
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
		defer cancel()
		result := make(chan error)
		go func() { result <- r.server(0).Shutdown(ctx) }()
		if got, _ := io.ReadAll(c); string(got) != strings.Repeat(":1\r\n", 4) {
			t.Errorf("the client got %q", got)
		}
		if err := <-result; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Shutdown with a client that does not read: %v", err)
		}
		r.dial(1).expect("MGET a b c d -> [1 1 1 1]")
	})
}

// alone returns the server of a node without a cluster, in real time.
func alone(t testing.TB, cfg jatah.Config) *Server {
	node := testnode.Start(t, cfg)
	s := New(node, Config{Logger: silent})
	t.Cleanup(func() { s.Shutdown(t.Context()) })
	return s
}

func TestOverTCP(t *testing.T) {
	scale.SkipIfShort(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go alone(t, jatah.Config{}).Serve(ln)
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(2 * time.Minute))
	c := &client{t: t, Conn: nc}
	word := strings.Repeat("x", 10_000) // the pipeline and its replies overflow the buffers of the kernel
	c.expect(strings.Repeat("ECHO "+word+" -> "+word+"\n", 1500))
	for n := 1; n < 100; n++ {
		c.expect(fmt.Sprint("INCR n -> ", n))
	}
	io.WriteString(c, "INCR n\r\n")
	nc.(*net.TCPConn).CloseWrite()
	if got, err := io.ReadAll(c); string(got) != ":100\r\n" || err != nil {
		t.Errorf("after the client closed its side: %q, %v", got, err)
	}
}

// recorder takes the place of a connection's stream.
type recorder struct {
	io.Reader
	written []byte
}

func (r *recorder) Write(b []byte) (int, error) {
	r.written = append(r.written, b...)
	return len(b), nil
}

// feeder returns a function that gives input to one connection in pieces, and returns the output.
func feeder(s *Server) func(input []byte, piece int) []byte {
	_, far := net.Pipe()
	c, out := newConn(s, s.ownPool().Admit(far, connections.Redis), 1), new(recorder)
	c.stream = out
	c.socket.Close() // the pool must not keep the connections of a fuzz test
	return func(input []byte, piece int) []byte {
		out.written = out.written[:0]
		for len(input) > 0 && !c.closing {
			n := copy(c.inputSpace(), input[:min(piece, len(input))])
			input = input[n:]
			c.received(n)
		}
		return out.written
	}
}

func FuzzConnection(f *testing.F) {
	seeds := slices.Collect(maps.Values(transcripts))
	for _, transcript := range slices.AppendSeq(seeds, maps.Values(singleTranscripts)) {
		var input []byte
		for line := range strings.Lines(transcript) {
			command, _, _ := strings.Cut(line, " -> ")
			input = append(input, command+"\r\n"...)
		}
		f.Add(input, uint8(0))
		f.Add(input, uint8(200))
	}
	s := alone(f, jatah.Config{})
	f.Fuzz(func(t *testing.T, input []byte, piece uint8) {
		for out := feeder(s)(input, int(piece)+1); len(out) > 0; out = out[resp.ReplyLen(out):] {
			if resp.ReplyLen(out) <= 0 {
				t.Fatalf("the output ends with %q", out)
			}
		}
	})
}

var busyCommands = []string{"INCR a", "INCREX b UBOUND 1000000000 EX 1 ENX", "CL.THROTTLE c 99999999 100000000 1"}

func pipelineOf(command string, n int) []byte {
	args, _, _ := resp.Parse([]byte(command+"\n"), nil)
	return slices.Repeat(resp.AppendCommand(nil, args...), n)
}

func TestBusyCommandsDoNotAllocate(t *testing.T) {
	feed := feeder(alone(t, jatah.Config{}))
	for _, command := range busyCommands {
		// The bound is "less than one a command", because pools drop objects under the race detector.
		input := pipelineOf(command, 50)
		if n := testing.AllocsPerRun(200, func() { feed(input, len(input)) }); n >= 50 {
			t.Errorf("50 times %s: %v allocations", command, n)
		}
	}
}

func BenchmarkPipelineOf16(b *testing.B) {
	for _, command := range busyCommands {
		b.Run(strings.Fields(command)[0], func(b *testing.B) {
			feed := feeder(alone(b, jatah.Config{}))
			input := pipelineOf(command, 16)
			b.ReportAllocs()
			for b.Loop() {
				feed(input, len(input))
			}
		})
	}
}
