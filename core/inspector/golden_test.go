package inspector

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/lib/topk"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/golden"
)

// A member of the previous release calls these topics, so the inspector must still serve them.
func TestGoldenOfTopics(t *testing.T) {
	topics := []string{"jatah.stats", "jatah.top", "jatah.denials", "jatah.denials.adopt", "jatah.changes", "jatah.keys",
		"jatah.doctor"}
	golden.Value(t, "topics", topics)
	c := standalone(t)
	New(c)
	for _, topic := range topics {
		if _, err := c.Topics.Call(t.Context(), c.Name, topic, nil); errors.Is(err, fanout.ErrUnknownTopic) {
			t.Errorf("nothing serves the topic %s", topic)
		}
	}
}

func TestGoldenOfACheckup(t *testing.T) {
	want := &healthReport{Version: "v0.1.0", Addr: "a:1", Protocol: 13, Members: []string{"n1"},
		Limits: map[string]string{"api": "digest"}, Settings: map[string]string{"grace": "1s"},
		Links: []link{{To: "n2", Addr: "b:2", Reach: cluster.LinkStatus{Packet: true, Full: true, Stream: true},
			Received: 2, Unresponsive: 3}},
		Membership: &membershipStatus{Leader: "n1", Epoch: 1, Members: []string{"n1"}, Leased: true, Lapses: 2,
			Uptime: 3},
		Wall: 4, Took: 5, Step: 6, PacketSize: 7, Forwards: 16,
		ForwardsTimedOut: 17, StateFailures: 18}
	now, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup", now, want, readReport)
	golden.Read(t, "checkup", now, want, func(b []byte) (*healthReport, error) {
		return readReport(append([]byte(`{"Later":[1],`), b[1:]...))
	})

	want.Membership.Loss = inspect.Loss{Partitions: 1, At: 2}
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-loss", now, want, readReport)

	want.Membership.FarthestMember, want.Membership.WAN = "n2", true
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-profile", now, want, readReport)

	want.LateOwners = []string{"n2"}
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-late", now, want, readReport)

	want.Quotas = map[string]string{"api": "5/s"}
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-quotas", now, want, readReport)
}

func TestGoldenOfChanges(t *testing.T) {
	golden.Value(t, "changes-question", changesRequest{Changes: []changeEvent{{Kind: "limit", Text: "changed"}}})
	golden.Value(t, "changes-question-node", changesRequest{Node: "n2"})
}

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

func TestGoldenOfScans(t *testing.T) {
	name := keyscan.Name{Limit: "api", Key: "k"}
	golden.Value(t, "scan-question", scanRequest{Limit: "api", Text: "part", Whole: true, After: name, Count: 1})
	golden.Value(t, "scan-answer", keyscan.Result{Last: name, Owned: []int{4, 5},
		Keys: []keyscan.Key{{Name: name, Plan: "pro", Used: 1, Burst: 2, ResetAfter: 3, Share: true}}})
	golden.Value(t, "scan-question-above", scanRequest{Limit: "api", Count: 1, Prefix: "p", Above: 80})
	golden.Value(t, "scan-answer-rates", keyscan.Result{Keys: []keyscan.Key{{Name: name,
		Rates: []bucket.Usage{{Rate: bucket.Rate{Count: 2, Per: 3}, Limit: 4, Used: 5, ResetAt: 6}}}}})
	golden.Value(t, "scan-answer-request-quota", keyscan.Result{Keys: []keyscan.Key{{Name: name, RequestQuota: "9/day"}}})
}

func TestGoldenOfInfo(t *testing.T) {
	member := inspect.MemberInfo{Name: "app", Version: "v1", State: inspect.Alive, IsInstance: true,
		Secrets: []string{"f"}}
	golden.Value(t, "info-answer", infoResponse{Members: []memberResponse{{member, 1}}, HandoffTimeout: 2, Grace: 3})
}

func TestGoldenOfStats(t *testing.T) {
	want := someStats()
	read := func(b []byte) (NodeStats, error) { return readStats("n2", b) }
	golden.Both(t, "stats-answer", wire.Marshal(&want), want, read)
	want.Loss = inspect.Loss{Partitions: 1, At: 2}
	golden.Both(t, "stats-answer-loss", wire.Marshal(&want), want, read)
	want.Stats.Forward.Late = 3
	golden.Both(t, "stats-answer-late", wire.Marshal(&want), want, read)
	want.Stats.Suspensions = 4
	golden.Both(t, "stats-answer-suspensions", wire.Marshal(&want), want, read)
	want.Stats.Limits[0].DeniedByOthers = 5
	golden.Both(t, "stats-answer-others", wire.Marshal(&want), want, read)
}

func TestGoldenOfTop(t *testing.T) {
	used := topk.Summary{Span: 1, Sample: 2, Floor: 3, Items: []topk.Item{{Key: "k", Count: 4, Error: 5}}}
	golden.Value(t, "top-question", topRequest{Limit: "api"})
	golden.Value(t, "top-answer", topResponse{Limits: []topLimit{{Name: "api", Used: used}}})
	golden.Value(t, "top-answer-parent", topResponse{Limits: []topLimit{{Name: "total", IsParent: true}}})
}
