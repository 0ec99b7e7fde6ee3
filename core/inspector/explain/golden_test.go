package explain

import (
	"testing"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/test/kit/golden"
)

func TestGoldenOfActivity(t *testing.T) {
	golden.Value(t, "activity-answer", keyActivity{Seen: true, LimitUsed: true, Addresses: true,
		Similar: []inspect.Suggestion{{Limit: "api", Key: "k"}}, IsParent: true})
}

func TestGoldenOfDenials(t *testing.T) {
	denials := []hybrid.Denials{
		{Limit: "api", Key: "k", DryRun: true, Quota: hybrid.QuotaID{Plan: "pro"},
			Cause: 1, Count: 2, First: 3, Last: 4},
	}
	golden.Value(t, "denials-question", inspect.ExplainQuery{Key: "k", Limit: "api"})
	golden.Value(t, "denials-answer", denialsResponse{Denials: denials, More: true,
		Gaps: []hybrid.DenialGap{{Group: "g", Until: 5}}, Since: 6})
	golden.Value(t, "adopt-question", adoptRequest{Denials: denials})
	lost := []lostHistory{{Node: "n2", Process: 1, At: 2}}
	golden.Value(t, "denials-answer-lost",
		denialsResponse{Denials: []hybrid.Denials{{Issued: 3, Received: 4}}, Lost: lost})
	golden.Value(t, "adopt-question-done", adoptRequest{Done: 3, Since: 4, Lost: lost, Gap: 5})
}
