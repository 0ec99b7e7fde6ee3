//go:build system

package process

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// The gateways of examples/gateway run as processes, between three nodes and a fake chat API.

const (
	chatBudget    = 5000 // tokens a month of each customer
	chatBytes     = 400
	chatPrompt    = chatBytes / 4
	chatMaxTokens = `"max_tokens":1000`
	chatEstimate  = chatPrompt + 1000
	wordEvent     = `data: {"choices":[{"delta":{"content":"word"}}],"usage":null}` + "\n\n"
	partsEvent    = `data: {"choices":[],"usage":{"prompt_tokens":20,"completion_tokens":400}}` + "\n\n"
	openingEvent  = `data: {"choices":[{"delta":{"role":"assistant","content":"","refusal":null}}]}` + "\n\n"
	closingEvent  = `data: {"choices":[{"delta":null,"finish_reason":"stop"}]}` + "\n\n"
	errorEvent    = `data: {"error":{"message":"busy"}}` + "\n\n"
	doneEvent     = "data: [DONE]\n\n"
)

func usageEvent(tokens int) string {
	return fmt.Sprintf(`data: {"choices":[],"usage":{"total_tokens":%d}}`+"\n\n", tokens)
}

// deltaEvent is an event whose delta has the given fields.
func deltaEvent(fields string) string {
	return `data: {"choices":[{"index":0,"delta":{` + fields + `}}]}` + "\n\n"
}

func TestGatewayRecipes(t *testing.T) {
	besideOthers(t)
	source, err := filepath.Abs("../../../examples/gateway")
	if err != nil {
		t.Fatal(err)
	}
	t.Run("Go", func(t *testing.T) {
		t.Parallel()
		gateway := buildProgram(t, "examples/gateway")
		g := testGateway(t, gateway)
		g.run(t, "client hangs up", g.clientHangsUp)
		g.run(t, "gateway is stopped", g.gatewayIsStopped)
		g.start(t, 1)
		g.run(t, "endless answer after a hang-up", g.endlessAnswer)
		g.beginStop(t)
		g.wantNoLaterCorrections(t)
		g.run(t, "stop with open streams", g.stopEndsTheAnswers)
		g.run(t, "gateway crashes", g.gatewayCrashes)
		testGatewayInAnOutage(t, g.command)
	})
	t.Run("Python", func(t *testing.T) {
		t.Parallel()
		const check = "import sys, aiohttp, fastapi, uvicorn; assert sys.version_info >= (3, 15)"
		if exec.Command("python3", "-c", check).Run() != nil {
			t.Skip("needs Python 3.15 with aiohttp, FastAPI and uvicorn")
		}
		path := "PYTHONPATH=" + filepath.Join(source, "../../client/python")
		program := filepath.Join(source, "gateway.py")
		g := testGateway(t, "env", path, "python3", "-B", program)
		g.run(t, "hang-up costs what was sent", g.hangUpEndsTheAnswer)
		g.run(t, "hang-up during a fast answer", g.hangUpDuringAFastAnswer)
		g.run(t, "gateway is stopped", g.stopFinishesTheAnswer)
		g.run(t, "stop with open streams", g.stopEndsTheAnswers)
		g.run(t, "gateway crashes", g.gatewayCrashes)
		testGatewayInAnOutage(t, g.command)
	})
}

// testGateway runs the cases that both gateways share.
func testGateway(t *testing.T, command ...string) *testedGateway {
	const unreported = chatPrompt + 1 // the cost of one word without a report of usage
	g := newTestedGateway(t, command, patient)
	g.start(t, 180)
	for _, c := range []struct {
		name   string
		stream string // what the upstream sends
		breaks bool   // the upstream then drops the connection
		cost   int64
	}{
		{"usage below the estimate", wordEvent + usageEvent(70) + doneEvent, false, 70},
		{"usage above the estimate", wordEvent + usageEvent(1500) + doneEvent, false, 1500},
		{"usage equal to the estimate", wordEvent + usageEvent(chatEstimate) + doneEvent, false, chatEstimate},
		{"error in the place of output", errorEvent, false, chatPrompt},
		{"error after the opening event", openingEvent + errorEvent, false, chatPrompt},
		{"a null delta before the usage", wordEvent + closingEvent + usageEvent(77) + doneEvent, false, 77},
		{"a null delta after the usage", wordEvent + usageEvent(77) + closingEvent + doneEvent, false, 77},
		{"an early usage of zero", usageEvent(0) + wordEvent + usageEvent(70) + doneEvent, false, 70},
		{"break after an early usage of zero", usageEvent(0) + wordEvent, true, unreported},
		{"break after the usage of the prompt", usageEvent(1000) + strings.Repeat(wordEvent, 50), true, 1050},
		{"an empty list beside the text", strings.Replace(wordEvent, `"word"`, `"word","tool_calls":[]`, 1) + doneEvent,
			false, unreported},
		{"a final usage of zero", wordEvent + usageEvent(0) + doneEvent, false, unreported},
		{"usage without a total", wordEvent + partsEvent + doneEvent, false, 420},
		{"usage without any number", wordEvent + `data: {"usage":{}}` + "\n\n" + doneEvent, false, unreported},
		{"break without usage", wordEvent, true, unreported},
		{"break after some usage", wordEvent + usageEvent(30) + wordEvent, true, 31},
		{"break during reasoning", strings.Repeat(deltaEvent(`"reasoning":" the"`), 300), true, chatPrompt + 300},
		{"break during reasoning with details", strings.Repeat(deltaEvent(`"reasoning":" the","reasoning_details":`+
			`[{"type":"reasoning.text","text":" the","format":"unknown","index":0}]`), 300), true, chatPrompt + 300},
		{"reasoning under two names", deltaEvent(`"reasoning":" the","reasoning_content":" the"`), true, unreported},
		{"reasoning only in its details", deltaEvent(`"reasoning_details":[{"summary":"12345678"},` +
			`{"type":"reasoning.encrypted","data":"0123456789abcdef"}]`), true, chatPrompt + 2},
		{"reasoning beside the answer", deltaEvent(`"reasoning":" the","content":"word"`), true, chatPrompt + 2},
		{"content in parts", deltaEvent(`"content":[{"type":"text","text":"12345678"}]`), true, chatPrompt + 2},
		{"two equal tool calls", deltaEvent(`"tool_calls":[` +
			`{"index":0,"id":"call_0","type":"function","function":{"name":"find","arguments":"{\"a\":12}"}},` +
			`{"index":1,"id":"call_1","type":"function","function":{"name":"find","arguments":"{\"a\":12}"}}]`),
			true, chatPrompt + 6},
	} {
		g.run(t, c.name, func(t *testing.T) {
			if c.breaks {
				g.breakAfter(t, c.stream)
			} else {
				g.upstreamSends(c.stream)
				g.wantAnswer(t, http.StatusOK, c.stream)
			}
			g.wantSpent(t, c.cost)
			g.wantRequests(t, 1)
		})
	}
	g.run(t, "upstream rejects", g.upstreamRejects)
	g.run(t, "upstream drops the call", g.upstreamDrops)
	g.run(t, "budget used up", g.budgetUsedUp)
	g.run(t, "upstream reports negative usage", g.negativeUsage)
	g.run(t, "hostile max_tokens", g.hostileMaxTokens)
	g.run(t, "max_completion_tokens", g.maxCompletionTokens)
	g.run(t, "concurrent calls", g.concurrentCalls)
	g.run(t, "hang-up during the take", g.hangUpDuringTheTake)
	g.run(t, "calls to nodes are refused", g.callsAreRefused)
	g.run(t, "the node's share is empty", g.shareIsEmpty)
	g.run(t, "response to the take is lost", g.takeIsUncertain)
	g.run(t, "response to a refund is lost", func(t *testing.T) { g.correctionIsUncertain(t, "/v1/refund", 70) })
	g.run(t, "response to a charge is lost", func(t *testing.T) { g.correctionIsUncertain(t, "/v1/charge", 1500) })
	return g
}

// breakAfter drops the upstream's connection once the client has the stream. An HTTP library may discard what it has
// buffered when a connection breaks, so an earlier break would leave open what was sent.
func (g *testedGateway) breakAfter(t *testing.T, stream string) {
	received := make(chan struct{})
	g.upstream(func(w http.ResponseWriter, _ *http.Request) {
		sendEvents(w, stream)
		<-received
		panic(http.ErrAbortHandler)
	})
	drop := sync.OnceFunc(func() { close(received) })
	defer drop()
	resp := g.call(t)
	defer resp.Body.Close()
	got := make([]byte, len(stream))
	if _, err := io.ReadFull(resp.Body, got); err != nil || string(got) != stream {
		t.Fatalf("got %q and %v, want %q", got, err, stream)
	}
	drop()
	if rest, err := io.ReadAll(resp.Body); err != nil || len(rest) > 0 {
		t.Errorf("after the break got %q and %v, want a clean end", rest, err)
	}
}

func (g *testedGateway) upstreamRejects(t *testing.T) {
	g.upstream(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	g.wantAnswer(t, http.StatusBadGateway, "the upstream failed\n")
	g.wantSpent(t, 0)
	g.wantRequests(t, 1)
}

func (g *testedGateway) upstreamDrops(t *testing.T) {
	g.upstream(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	g.wantAnswer(t, http.StatusBadGateway, "the upstream failed\n")
	g.wantSpent(t, 0)
	g.wantRequests(t, 1)
}

// The denial comes from the customer's own amount, and lasts until the month ends.
func (g *testedGateway) budgetUsedUp(t *testing.T) {
	const cost = chatBudget - chatEstimate + 1
	g.upstreamSends(usageEvent(cost))
	g.wantAnswer(t, http.StatusOK, usageEvent(cost))
	g.wantSpent(t, cost)

	g.forbidUpstream(t)
	header := g.wantAnswer(t, http.StatusTooManyRequests, "over the limit: budget\n")
	seconds, _ := strconv.Atoi(header.Get("Retry-After"))
	end := time.Now().Add(time.Duration(seconds) * time.Second)
	if end.Sub(g.monthEnd).Abs() > time.Hour {
		t.Errorf("Retry-After leads to %v, want %v", end, g.monthEnd)
	}
	if seconds > 60 { // which is false only in the last minute of a month
		expect.Equal(t, "X-Should-Retry", header.Get("X-Should-Retry"), "false")
	}
	g.wantSpent(t, cost)
}

// A negative usage counts as none, or its refund would take away the usage of other calls.
func (g *testedGateway) negativeUsage(t *testing.T) {
	g.upstreamSends(usageEvent(-5000))
	g.wantAnswer(t, http.StatusOK, usageEvent(-5000))
	g.wantSpent(t, chatPrompt)
}

// Newer models reject max_tokens, so the gateway must pass on the name that the customer has sent.
func (g *testedGateway) maxCompletionTokens(t *testing.T) {
	const bound = `"max_completion_tokens":600`
	estimated := make(chan struct{})
	g.upstream(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if chat := strings.ReplaceAll(string(body), " ", ""); !strings.Contains(chat, bound) ||
			strings.Contains(chat, "max_tokens") {
			t.Errorf("the upstream got %s, want only %s", body, bound)
		}
		sendEvents(w, wordEvent)
		select {
		case <-estimated:
		case <-r.Context().Done():
		}
		sendEvents(w, partsEvent+doneEvent)
	})
	resp, err := g.send(t.Context(), bound)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	g.wantSpent(t, chatPrompt+600)
	close(estimated)
	g.wantSpent(t, 420)
}

// A max_tokens that is negative or overflows would lower the estimate, and a huge one would let a call cost anything.
func (g *testedGateway) hostileMaxTokens(t *testing.T) {
	g.forbidUpstream(t)
	for _, maxTokens := range []string{
		"-99", "-5000", "0", "4097", "9223372036854775807", "18446744073709551617", "1e30",
		"1.5", `"9"`, "true", "null",
	} {
		for _, name := range []string{`"max_tokens":`, `"max_completion_tokens":`} {
			resp, err := g.send(t.Context(), name+maxTokens)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			expect.Equal(t, "status for "+name+maxTokens, resp.StatusCode, http.StatusBadRequest)
		}
	}
	g.wantSpent(t, 0)
}

// In each wave, only as many calls run at once as the budget has room for estimates. Every second caller hangs up.
func (g *testedGateway) concurrentCalls(t *testing.T) {
	const callers, cost = 30, 300
	var spent int64
	for range 2 {
		finish := make(chan struct{})
		g.upstream(func(w http.ResponseWriter, r *http.Request) {
			sendEvents(w, usageEvent(cost))
			select {
			case <-finish:
			case <-r.Context().Done():
			}
		})
		running := g.callTogether(t, callers, usageEvent(cost))
		expect.Equal(t, "running calls", int64(len(running)), (chatBudget-spent)/chatEstimate)
		for i := 0; i < len(running); i += 2 {
			running[i].Close()
		}
		close(finish)
		for _, body := range running {
			io.Copy(io.Discard, body)
			body.Close()
		}
		spent += int64(len(running)) * cost
		g.wantSpent(t, spent)
	}
}

// callTogether makes n calls at once. It returns the bodies of those that were allowed, after their first event.
func (g *testedGateway) callTogether(t *testing.T, n int, firstEvent string) (running []io.ReadCloser) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	for range n {
		calls.Go(func() {
			resp, err := g.send(t.Context(), chatMaxTokens)
			if err != nil {
				t.Error(err)
				return
			}
			if resp.StatusCode != http.StatusOK {
				resp.Body.Close()
				expect.Equal(t, "status", resp.StatusCode, http.StatusTooManyRequests)
				return
			}
			if _, err := io.ReadFull(resp.Body, make([]byte, len(firstEvent))); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			running = append(running, resp.Body)
		})
	}
	calls.Wait()
	return running
}

// pausedAnswer makes the upstream send one word, and the rest after resume.
func (g *testedGateway) pausedAnswer() (resume func()) {
	resumed := make(chan struct{})
	g.upstream(func(w http.ResponseWriter, r *http.Request) {
		sendEvents(w, wordEvent)
		select {
		case <-resumed:
		case <-r.Context().Done():
		}
		for range 1000 { // so that writes to a client that has left do fail
			sendEvents(w, wordEvent)
		}
		sendEvents(w, usageEvent(900)+doneEvent)
	})
	return func() { close(resumed) }
}

func (g *testedGateway) clientHangsUp(t *testing.T) {
	resume := g.pausedAnswer()
	if !g.hangUpAfterAWord(t) {
		t.Fatal("the first word has not arrived")
	}
	g.wantSpent(t, chatEstimate)
	resume()
	g.wantSpent(t, 900)
}

func (g *testedGateway) gatewayIsStopped(t *testing.T) {
	resume := g.pausedAnswer()
	if !g.hangUpAfterAWord(t) {
		t.Fatal("the first word has not arrived")
	}
	g.beginStop(t)
	resume()
	g.wantSpent(t, 900)
	g.wantNoLaterCorrections(t)
}

func (g *testedGateway) endlessAnswer(t *testing.T) {
	g.upstream(func(w http.ResponseWriter, r *http.Request) {
		sendEvents(w, wordEvent)
		for tick := time.Tick(20 * time.Millisecond); r.Context().Err() == nil; <-tick {
			sendEvents(w, ": still thinking\n\n")
		}
	})
	// On a busy machine the second may end before the first word. Such a call costs no tokens.
	wait(t, "a first word", func() bool { return g.hangUpAfterAWord(t) })
	g.wantSpent(t, chatPrompt+1)
}

// The estimate counts while the answer streams, although the handler has long returned.
func (g *testedGateway) hangUpEndsTheAnswer(t *testing.T) {
	const words = 7
	var closed atomic.Bool
	g.upstream(func(w http.ResponseWriter, r *http.Request) {
		sendEvents(w, strings.Repeat(wordEvent, words))
		<-r.Context().Done()
		closed.Store(true)
	})
	resp := g.call(t)
	defer resp.Body.Close()
	if _, err := io.ReadFull(resp.Body, make([]byte, words*len(wordEvent))); err != nil {
		t.Fatal(err)
	}
	g.wantSpent(t, chatEstimate)
	resp.Body.Close()
	g.wantSpent(t, chatPrompt+words)
	wait(t, "the gateway leaving the upstream", closed.Load)
}

// The client reads nothing, so its hang-up finds the gateway writing, and not waiting for the upstream.
func (g *testedGateway) hangUpDuringAFastAnswer(t *testing.T) {
	full := make(chan struct{})
	g.upstream(func(w http.ResponseWriter, r *http.Request) {
		sendEvents(w, wordEvent)
		comment := ": " + strings.Repeat("x", 32<<10) + "\n"
		for {
			blocked := time.AfterFunc(time.Second, func() { close(full) })
			_, err := io.WriteString(w, comment)
			if !blocked.Stop() || err != nil {
				break
			}
		}
		<-r.Context().Done()
	})
	resp := g.call(t)
	defer resp.Body.Close()
	if _, err := io.ReadFull(resp.Body, make([]byte, len(wordEvent))); err != nil {
		t.Fatal(err)
	}
	select {
	case <-full:
	case <-time.After(patience):
		t.Fatal("the gateway never stops reading from the upstream")
	}
	resp.Body.Close()
	g.wantSpent(t, chatPrompt+1)
}

func (g *testedGateway) stopFinishesTheAnswer(t *testing.T) {
	resume := g.pausedAnswer()
	resp := g.call(t)
	defer resp.Body.Close()
	g.beginStop(t)
	resume()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Error(err)
	}
	g.wantSpent(t, 900)
	g.wantNoLaterCorrections(t)
}

// Answers that outlast the time to drain cost what was sent, and not their estimates.
func (g *testedGateway) stopEndsTheAnswers(t *testing.T) {
	const streams, words = 4, 7
	g.start(t, 180, "DRAIN_SECONDS=1")
	sent := usageEvent(0) + strings.Repeat(wordEvent, words)
	g.upstream(func(w http.ResponseWriter, r *http.Request) {
		sendEvents(w, sent)
		<-r.Context().Done()
	})
	for _, body := range g.callTogether(t, streams, sent) {
		defer body.Close()
	}
	g.wantSpent(t, streams*chatEstimate)
	g.beginStop(t)
	g.wantSpent(t, streams*(chatPrompt+words))
	g.wantNoLaterCorrections(t)
}

func sendEvents(w http.ResponseWriter, events string) {
	io.WriteString(w, events)
	http.NewResponseController(w).Flush()
}
