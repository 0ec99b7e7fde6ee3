package inspect

import (
	"encoding/json"
	"testing"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/golden"
	"github.com/jatah-io/jatah/internal/topk"
	"github.com/jatah-io/jatah/internal/wire"
)

func TestGoldenOfQuestionsAndAnswers(t *testing.T) {
	golden.Value(t, "topics",
		[]string{statsTopic, topTopic, refusalsTopic, adoptTopic, changesTopic, scanTopic, doctorTopic})

	used := topk.Summary{Span: 1, Sample: 2, Floor: 3, Items: []topk.Item{{Key: "k", Count: 4, Error: 5}}}
	golden.Value(t, "top-question", topQuestion{Limit: "api"})
	golden.Value(t, "top-answer", topAnswer{Limits: []topLimit{{Name: "api", Used: used}}})

	refusals := []hybrid.Denials{
		{Limit: "api", Key: "k", DryRun: true, Quota: hybrid.Quota{Plan: "pro"},
			Cause: 1, Count: 2, First: 3, Last: 4},
	}
	golden.Value(t, "refusals-question", ExplainQuery{Key: "k", Limit: "api"})
	golden.Value(t, "refusals-answer", refusalsAnswer{Refusals: refusals, More: true,
		Gaps: []hybrid.DenialGap{{Group: "g", Until: 5}}, Since: 6})
	golden.Value(t, "adopt-question", adoptQuestion{Refusals: refusals})

	golden.Value(t, "changes-question", changesQuestion{Changes: []changeEvent{{Kind: "limit", Text: "changed"}}})

	name := hybrid.KeyName{Limit: "api", Key: "k"}
	golden.Value(t, "scan-question", scanQuestion{Limit: "api", Text: "part", Whole: true, After: name, Count: 1})
	golden.Value(t, "scan-answer", hybrid.Scanned{Last: name, Owned: []int{4, 5},
		Keys: []hybrid.ScannedKey{{Name: name, Plan: "pro", Used: 1, Burst: 2, ResetAfter: 3, Share: true}}})
}

func TestGoldenOfStats(t *testing.T) {
	want := someStats()
	golden.Both(t, "stats-answer", wire.Marshal(&want), want, func(b []byte) (NodeStats, error) {
		return readStats("n2", b)
	})
}

func TestGoldenOfACheckup(t *testing.T) {
	want := &checkup{Version: "v0.1.0", Addr: "a:1", Protocol: 13, Members: []string{"n1"},
		Limits: map[string]string{"api": "digest"}, Settings: map[string]string{"grace": "1s"},
		Links: []link{{To: "n2", Addr: "b:2", Reach: cluster.LinkStatus{Packet: true, Full: true, Stream: true, RoundTrip: 1},
			Heard: 2, Silent: 3}},
		TableStatus: &tableStatus{Coordinator: "n1", Table: 1, Members: []string{"n1"}, Leased: true, Lapses: 2,
			Uptime: 3},
		Wall: 4, Took: 5, Step: 6, PacketSize: 7, Asks: 16,
		AsksTimedOut: 17, StateFailures: 18}
	now, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup", now, want, readCheckup)
	golden.Read(t, "checkup", now, want, func(b []byte) (*checkup, error) {
		return readCheckup(append([]byte(`{"Later":[1],`), b[1:]...))
	})
}
