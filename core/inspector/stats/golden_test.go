package stats

import (
	"testing"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/topk"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/test/kit/golden"
)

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
	want.Unsaved = true
	golden.Both(t, "stats-answer-unsaved", wire.Marshal(&want), want, read)
}

func TestGoldenOfTop(t *testing.T) {
	used := topk.Summary{Span: 1, Sample: 2, Floor: 3, Items: []topk.Item{{Key: "k", Count: 4, Error: 5}}}
	golden.Value(t, "top-question", topRequest{Limit: "api"})
	golden.Value(t, "top-answer", topResponse{Limits: []topLimit{{Name: "api", Used: used}}})
	golden.Value(t, "top-answer-parent", topResponse{Limits: []topLimit{{Name: "total", IsParent: true}}})
}
