package demo

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// outcome is the result of a request.
type outcome uint8

const (
	admitted outcome = iota
	denied
	failed // the node did not answer
)

// record is one decision as the service saw it. Times count from the start.
type record struct {
	sent, done time.Duration
	node, key  int
	outcome    outcome
	byFallback bool // decided neither from escrow nor by the owner
}

// service is a small web application in front of one node. It greets users who are within the limit.
type service struct {
	node   int
	limit  string
	api    string // the node's HTTP API
	client *http.Client
	log    *journal
	server *http.Server
	addr   string
}

// startService starts serving. Set the node's address before the first request.
func startService(node int, limit string, log *journal) (*service, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &service{
		node: node, limit: limit, log: log, addr: ln.Addr().String(),
		// There is no timeout, because the demo measures how long decisions take while a node is down.
		client: newClient(),
	}
	s.server = &http.Server{Handler: s, ReadHeaderTimeout: 5 * time.Second}
	go func() { _ = s.server.Serve(ln) }() // fails only when the service is closed
	return s, nil
}

func (s *service) close() {
	s.server.Close()
	s.client.CloseIdleConnections()
}

// ServeHTTP answers GET /hello?user=NAME.
func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	user := r.URL.Query().Get("user")
	sent := s.log.now()
	d, err := s.take(r.Context(), user)
	rec := record{sent: sent, done: s.log.now(), node: s.node, key: s.log.keyIndex(user)}
	switch {
	case err != nil:
		rec.outcome = failed
		http.Error(w, "the limiter does not answer", http.StatusBadGateway)
	case d.unavailable:
		rec.outcome = denied
		http.Error(w, "the limiter cannot decide now", http.StatusServiceUnavailable)
	case !d.Allowed:
		rec.outcome = denied
		http.Error(w, "too many requests", http.StatusTooManyRequests)
	default:
		fmt.Fprintf(w, "hello %s, %d left\n", user, d.Remaining)
	}
	rec.byFallback = err == nil && d.Source != "local" && d.Source != "owner"
	s.log.add(rec)
}

// decision is the part of the node's answer that a service needs.
type decision struct {
	Allowed     bool   `json:"allowed"`
	Remaining   int64  `json:"remaining"`
	Source      string `json:"source"`
	unavailable bool
}

func (s *service) take(ctx context.Context, key string) (decision, error) {
	body, err := json.Marshal(map[string]any{"limit": s.limit, "key": key, "cost": 1})
	if err != nil {
		return decision{}, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.api+"/v1/take", bytes.NewReader(body))
	if err != nil {
		return decision{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	var d decision
	status, err := s.call(req, &d)
	d.unavailable = status == http.StatusServiceUnavailable
	decided := status == http.StatusOK || status == http.StatusTooManyRequests
	if err == nil && !decided && !d.unavailable {
		err = fmt.Errorf("the node answered with status %d", status)
	}
	return d, err
}

// owner returns the owner of a key, according to the node.
func (s *service) owner(ctx context.Context, key string) (string, error) {
	query := url.Values{"limit": {s.limit}, "key": {key}}.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.api+"/v1/peek?"+query, nil)
	if err != nil {
		return "", err
	}
	var state struct{ Owner, Detail string }
	status, err := s.call(req, &state)
	switch {
	case err != nil:
		return "", err
	case status != http.StatusOK || state.Owner == "":
		return "", errors.New("the node does not know the owner of " + key + ": " + strings.TrimSpace(state.Detail))
	}
	return state.Owner, nil
}

func (s *service) call(req *http.Request, answer any) (int, error) {
	resp, err := s.client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(answer); err != nil {
		return 0, err
	}
	// Read the final line feed, so that the connection can be reused.
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, nil
}
