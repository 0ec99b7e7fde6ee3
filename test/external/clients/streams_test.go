//go:build unix

package clients

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/client"
)

// A streamProxy forwards requests and streams to a node, and can damage the streams.
type streamProxy struct {
	forward              *httputil.ReverseProxy
	posts, upgrades      atomic.Int64
	open                 atomic.Int64 // streams
	tunnels              sync.Map     // of *tunnel
	dropUpgrade          bool
	spoilBatch, loseNext atomic.Bool // each happens once
}

func (s *scene) streamProxy(node string) *streamProxy {
	target, err := url.Parse(node)
	check(s.T, err)
	ca, err := os.ReadFile(s.caFile)
	check(s.T, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	s.Cleanup(transport.CloseIdleConnections)
	p := &streamProxy{}
	p.forward = &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: transport,
		ErrorLog:  log.New(io.Discard, "", 0),
		ModifyResponse: func(resp *http.Response) error {
			if resp.StatusCode == http.StatusSwitchingProtocols {
				t := &tunnel{resp.Body.(io.ReadWriteCloser), p}
				p.tunnels.Store(t, nil)
				resp.Body = t
			}
			return nil
		},
	}
	return p
}

func (p *streamProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		p.posts.Add(1)
	} else {
		p.upgrades.Add(1)
		p.open.Add(1)
		defer p.open.Add(-1)
	}
	if p.dropUpgrade {
		r.Header.Del("Upgrade")
	}
	p.forward.ServeHTTP(w, r)
}

// A tunnel is the node's side of a stream.
type tunnel struct {
	io.ReadWriteCloser
	proxy *streamProxy
}

func (t *tunnel) Write(b []byte) (int, error) {
	if t.proxy.spoilBatch.CompareAndSwap(true, false) {
		b = bytes.Replace(b, []byte(`"takes"`), []byte(`"fakes"`), 1)
	}
	return t.ReadWriteCloser.Write(b)
}

// Read never returns io.EOF, after which the proxy would keep the stream half open until an idle client closes it.
func (t *tunnel) Read(b []byte) (int, error) {
	n, err := t.ReadWriteCloser.Read(b)
	if bytes.Contains(b[:n], []byte(`"results"`)) && t.proxy.loseNext.CompareAndSwap(true, false) {
		return 0, io.ErrUnexpectedEOF
	}
	if err != nil {
		return n, io.ErrUnexpectedEOF
	}
	return n, nil
}

// Takes travel on a stream, and each counts once, however the stream ends.
func streams(s *scene) {
	plain, secure := s.streamProxy("http://"+s.cluster.http[0]), s.streamProxy(s.secure)
	s.connect(op{Addrs: []string{serve(s.T, plain.ServeHTTP)}})
	s.takeOnStreams(plain)
	s.connect(op{Addrs: []string{s.serveTLS(secure, tls.NoClientCert)}, CAFile: s.caFile, Token: token})
	s.takeOnStreams(secure)
}

func (s *scene) takeOnStreams(p *streamProxy) {
	left := int64(10000)
	take := func(want string) (streamed bool) {
		s.Helper()
		posts := p.posts.Load()
		r := s.do(s.op("take", "large", 1))
		if left--; r.outcome() != want || r.Allowed && r.Remaining != left {
			s.Fatalf("got %s %s with %d left, want %s with %d", r.outcome(), r.Detail, r.Remaining, want, left)
		}
		return p.posts.Load() == posts
	}
	awaitStream := func() { eventually(s.T, "a take needs no POST", func() bool { return take("allowed") }) }

	awaitStream()
	for range 10 {
		if !take("allowed") {
			s.Error("a take went by POST beside a stream")
		}
	}

	// The node hands a batch back, and then a stream loses an answer.
	p.spoilBatch.Store(true)
	if take("allowed") {
		s.Error("the batch that the node had refused was not repeated by POST")
	}
	awaitStream()
	p.loseNext.Store(true)
	take("uncertain")
	awaitStream()

	// The streams are cut while idle, without the empty frame, as by a crash.
	eventually(s.T, "the streams are closed", func() bool {
		for t := range p.tunnels.Range {
			t.(*tunnel).Close()
		}
		return p.open.Load() == 0
	})
	time.Sleep(10 * time.Millisecond) // clients trust a stream that has just answered
	take("allowed")
	awaitStream()

	// A large batch has an answer of many reads.
	calls := make([]op, 200)
	for i := range calls {
		calls[i] = op{Op: "take", Limit: "large", Key: client.Key{s.Name(), "batch"}, Cost: 1}
	}
	for _, r := range s.together(calls) {
		if !r.Allowed {
			s.Fatalf("in a large batch: got %s %s", r.outcome(), r.Detail)
		}
	}
}

func droppedUpgrade(s *scene) {
	p := s.streamProxy("http://" + s.cluster.http[0])
	p.dropUpgrade = true
	s.connect(op{Addrs: []string{serve(s.T, p.ServeHTTP)}})
	for range 20 {
		s.want(s.op("take", "api", 1), "allowed")
	}
	eventually(s.T, "the client asks for a stream", func() bool { return p.upgrades.Load() > 0 })
	if posts, upgrades := p.posts.Load(), p.upgrades.Load(); posts != 20 || upgrades != 1 {
		s.Errorf("got %d POSTs and %d upgrades, want 20 and 1", posts, upgrades)
	}
	s.wantLeft(80)
}
