package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/client"
)

const (
	reserveTime = 10 * time.Second
	settleTime  = 10 * reserveTime // Commit tries the nodes for this long
	writeTime   = 30 * time.Second
	maxBody     = 64 << 10 // bytes
	maxLine     = 1 << 20  // bytes
	maxOutput   = 4096     // tokens
)

type customer struct {
	Name          string `json:"name"`
	MonthlyTokens int64  `json:"monthly_tokens"`
	BillingDay    int    `json:"billing_day"`
}

// chat is the request for the upstream. It has only fields that the estimate covers.
type chat struct {
	Model         string          `json:"model"`
	Messages      json.RawMessage `json:"messages"`
	MaxTokens     int64           `json:"max_tokens"`
	Stream        bool            `json:"stream"`
	StreamOptions any             `json:"stream_options"`
}

type gateway struct {
	jatah         *client.Client
	customers     map[string]customer // by API key; a real gateway queries its database
	upstreamURL   string
	upstreamToken string
	answerTime    time.Duration // the longest answer, also after a hang-up
}

func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	who, known := g.customers[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
	if !known {
		http.Error(w, "unknown API key", http.StatusUnauthorized)
		return
	}
	var c chat
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err == nil {
		err = json.Unmarshal(body, &c)
	}
	if err != nil || c.MaxTokens < 1 || c.MaxTokens > maxOutput {
		advice := fmt.Sprintf("send JSON of up to %d bytes, with max_tokens of up to %d", maxBody, maxOutput)
		http.Error(w, advice, http.StatusBadRequest)
		return
	}
	estimate := int64(len(body))/4 + c.MaxTokens // about 4 bytes are a token

	ctx := context.WithoutCancel(r.Context()) // A hang-up must not stop the work: the usage is still to come.
	reservation, held := g.reserve(ctx, who, estimate)
	if held.Err != nil {
		slog.Error("no decision", "error", held.Err)
		http.Error(w, "cannot check the budget; try again", http.StatusServiceUnavailable)
		return
	}
	if !held.OK {
		deny(w, held)
		return
	}
	cost, err := g.relay(ctx, w, c, estimate)
	if err != nil {
		slog.Error("upstream", "error", err)
	}
	settle(ctx, reservation, cost)
}

// reserve holds the estimate under all three limits, or under none.
func (g *gateway) reserve(ctx context.Context, who customer, estimate int64) (client.Reservation, client.Result) {
	key := client.Key{who.Name}
	own := client.Plan{Rate: fmt.Sprintf("%d/month", who.MonthlyTokens), BillingDay: who.BillingDay}
	return g.jatah.ReserveAll(ctx, g.callTime(), []client.Request{
		{Limiter: g.jatah.Limiter("requests"), Key: key, Cost: 1},
		{Limiter: g.jatah.Limiter("tokens"), Key: key, Cost: estimate},
		{Limiter: g.jatah.Limiter("budget").With(own), Key: key, Cost: estimate},
	})
}

// settle replaces the estimate by the cost. The request counts even if it has cost no tokens, or a customer could
// send bad ones without limit.
func settle(ctx context.Context, reservation client.Reservation, cost int64) {
	s := reservation.Commit(ctx, 1, cost, cost)
	if !s.OK { // A commit still counts until an hour after the ttl.
		slog.Error("not settled", "reservation", reservation.ID(), "cost", cost, "error", s.Err)
	}
}

// callTime is how long a call can take, from its reservation until it is settled.
func (g *gateway) callTime() time.Duration {
	return reserveTime + g.answerTime + writeTime + settleTime
}

// relay streams the upstream's answer to the client, for answerTime at most. The cost is valid with an error too.
func (g *gateway) relay(ctx context.Context, w http.ResponseWriter, c chat, estimate int64) (cost int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, g.answerTime)
	defer cancel()
	answer, err := g.send(ctx, c)
	if err != nil {
		http.Error(w, "the upstream failed", http.StatusBadGateway)
		return 0, err
	}
	defer answer.Close()

	w.Header().Set("Content-Type", "text/event-stream")
	out := http.NewResponseController(w)
	lines := bufio.NewScanner(answer)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		cost = costAfter(lines.Bytes(), cost, estimate)
		// After a hang-up these calls fail at once, and the loop goes on to the usage.
		_ = out.SetWriteDeadline(time.Now().Add(writeTime))
		fmt.Fprintln(w, lines.Text())
		_ = out.Flush()
	}
	return cost, lines.Err()
}

// send calls the upstream, and returns the body of its answer.
func (g *gateway) send(ctx context.Context, c chat) (io.ReadCloser, error) {
	c.Stream = true
	c.StreamOptions = map[string]bool{"include_usage": true}
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, g.upstreamURL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if g.upstreamToken != "" {
		req.Header.Set("Authorization", "Bearer "+g.upstreamToken)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, fmt.Errorf("status %d", resp.StatusCode)
	}
	return resp.Body, nil
}

// costAfter returns the cost of an answer after one more line of it.
func costAfter(line []byte, cost, estimate int64) int64 {
	var event struct {
		Choices []json.RawMessage `json:"choices"`
		Usage   *struct {
			TotalTokens int64 `json:"total_tokens"`
		} `json:"usage"`
	}
	err := json.Unmarshal(bytes.TrimPrefix(line, []byte("data:")), &event)
	switch {
	case err != nil: // an empty line, a comment, or [DONE]
		return cost
	case event.Usage != nil:
		return event.Usage.TotalTokens
	case len(event.Choices) > 0 && cost == 0:
		return estimate // Output has begun. The estimate counts unless the usage follows.
	}
	return cost
}

func deny(w http.ResponseWriter, held client.Result) {
	if wait := held.RetryAfter; wait != client.Never {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(wait.Seconds()))))
	}
	http.Error(w, "over the limit: "+strings.Join(held.Violated, ", "), http.StatusTooManyRequests)
}
