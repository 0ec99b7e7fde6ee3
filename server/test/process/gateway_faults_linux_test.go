//go:build system

package process

import (
	"context"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// The upstream reports only the prompt, so the cost is the same whether or not the gateway reads the answer.
func (g *testedGateway) hangUpDuringTheTake(t *testing.T) {
	g.upstreamSends(usageEvent(chatPrompt))
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	g.setFaults(func(call nodeCall) proxyFault {
		if call.path == "/v1/take-all" {
			hangUp()
			time.Sleep(200 * time.Millisecond) // so that the gateway can notice
		}
		return forwardCall
	})
	if resp, err := g.send(ctx, chatMaxTokens); err == nil {
		resp.Body.Close()
		t.Fatal("the call has ended before the hang-up")
	}
	g.wantSpent(t, chatPrompt)
}

// The first try of each call is certainly not applied, so the gateway's client may repeat it.
func (g *testedGateway) callsAreRefused(t *testing.T) {
	g.upstreamSends(usageEvent(1500))
	g.setFaults(func(call nodeCall) proxyFault {
		if g.triesOf(call) == 1 {
			return refuseCall
		}
		return forwardCall
	})
	g.wantAnswer(t, http.StatusOK, usageEvent(1500))
	g.wantSpent(t, 1500)
}

// The gateway cannot know whether the take has counted, so it neither starts the work nor refunds the estimate.
func (g *testedGateway) takeIsUncertain(t *testing.T) {
	g.forbidUpstream(t)
	g.setFaults(func(nodeCall) proxyFault { return loseResponse })
	g.wantAnswer(t, http.StatusServiceUnavailable, "cannot check the budget; try again\n")
	g.wantSpent(t, chatEstimate)
}

// Each limit gets its correction once, although the gateway hears of neither.
func (g *testedGateway) correctionIsUncertain(t *testing.T, path string, cost int) {
	g.upstreamSends(usageEvent(cost))
	g.setFaults(func(call nodeCall) proxyFault {
		if call.path == path && g.triesOf(call) == 1 {
			return loseResponse
		}
		return forwardCall
	})
	g.wantAnswer(t, http.StatusOK, usageEvent(cost))
	g.wantSpent(t, int64(cost))
	for _, limit := range []string{"tokens", "budget"} {
		expect.Equal(t, "tries under "+limit, g.triesOf(nodeCall{path, limit}), 1)
	}
}

func (g *testedGateway) gatewayCrashes(t *testing.T) {
	g.start(t, 180)
	resume := g.pausedAnswer()
	defer resume()
	resp := g.call(t)
	defer resp.Body.Close()
	g.process.Kill()
	<-g.process.Ended()
	g.wantSpent(t, chatEstimate)
}

// An empty share does not show that the customer is over a limit.
func (g *testedGateway) shareIsEmpty(t *testing.T) {
	g.forbidUpstream(t)
	g.setFaults(func(nodeCall) proxyFault { return denyByShare })
	g.wantAnswer(t, http.StatusServiceUnavailable, "cannot check the budget; try again\n")
}

// testGatewayInAnOutage has nodes of its own, whose default timeouts let the fallback decide quickly.
func testGatewayInAnOutage(t *testing.T, command []string) {
	g := newTestedGateway(t, command)
	g.start(t, 180)
	g.run(t, "two nodes go silent", g.twoNodesGoSilent)
	g.run(t, "all nodes crash", g.allNodesCrash)
}

// The last node has no quorum, so the fallback decides. The estimates of five calls exceed the budget, so these calls
// pass only if the fallback applies their refunds. It must also apply the charge, which uses up the budget.
//
// The two nodes stall instead of crashing. A refused connection would prove a crash, and the last node would then take
// over in the middle of these calls.
func (g *testedGateway) twoNodesGoSilent(t *testing.T) {
	for i := 1; i <= 2; i++ {
		g.proxies[i].Close()
		g.nodes[i].signal(syscall.SIGSTOP)
	}
	wait(t, "the last node losing its lease", func() bool {
		var view struct {
			Lease float64 `json:"lease_ms"`
		}
		return g.nodes[0].read("/v1/cluster", &view) == nil && view.Lease == 0
	})
	for _, cost := range []int{70, 70, 70, 70, 70, chatBudget} {
		before := g.corrections.Load()
		g.upstreamSends(usageEvent(cost))
		g.wantAnswer(t, http.StatusOK, usageEvent(cost))
		wait(t, "the node accepting both corrections", func() bool { return g.corrections.Load() == before+2 })
	}
	g.forbidUpstream(t)
	g.wantAnswer(t, http.StatusTooManyRequests, "over the limit: budget\n")
}

func (g *testedGateway) allNodesCrash(t *testing.T) {
	for i := range g.nodes {
		g.killNode(i)
	}
	g.forbidUpstream(t)
	g.wantAnswer(t, http.StatusServiceUnavailable, "cannot check the budget; try again\n")
}
