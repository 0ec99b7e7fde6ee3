package dashboard

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// Each member records its own history. A page that shows the cluster fetches and sums these histories, so nothing is
// sent while nobody watches.

// historyTopic serves a memberHistory. The request is the name of a limit, or empty for all limits.
const historyTopic = "jatah.dashboard.history"

// memberHistory has a member's rates by their age in seconds, so the clocks of the members need not agree.
type memberHistory struct {
	Recorded bool
	Rates    [][2]float32 // allowed and denied, the newest first
}

func (s *sampler) serveHistory(_ context.Context, _ string, limit []byte) ([]byte, error) {
	own := s.own.historyOf(string(limit))
	m := memberHistory{Recorded: own.Recorded}
	at := time.Now().UnixMilli()
	for i := len(own.Times) - 1; i >= 0 && len(m.Rates) < samples && at > own.Times[0]-1000; at -= 1000 {
		for i > 0 && own.Times[i-1] >= at { // a sample covers the time since the one before
			i--
		}
		m.Rates = append(m.Rates, [2]float32{own.Allowed[i], own.Denied[i]})
	}
	return wire.Marshal(&m), nil
}

// historyOf returns a feed's history of one limit, or of all. For the cluster, the members supply the time before the
// feed began. Like a frame, the sum leaves out members that do not respond.
func (s *sampler) historyOf(ctx context.Context, f *feed, limit string) historyBody {
	past := f.historyOf(limit)
	if f == s.own || len(past.Times) == samples {
		return past
	}
	now := time.Now().UnixMilli()
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	var allowed, denied [samples]float32
	length := 0
	for _, r := range s.topics.CallAll(ctx, historyTopic, []byte(limit)) {
		if errors.Is(r.Err, fanout.ErrNoResponse) {
			continue
		}
		var m memberHistory
		if r.Err != nil || wire.Unmarshal(r.Body, &m) != nil || !m.Recorded || len(m.Rates) > samples {
			return past // Frames count this member, so a sum without it would show a rise that never happened.
		}
		for age, r := range m.Rates {
			allowed[age] += float32(roundRate(float64(r[0])))
			denied[age] += float32(roundRate(float64(r[1])))
		}
		length = max(length, len(m.Rates))
	}
	for age := range length {
		if at := now - 1000*int64(age); len(past.Times) == 0 || at < past.Times[0] {
			past.Times = slices.Insert(past.Times, 0, at)
			past.Allowed = slices.Insert(past.Allowed, 0, allowed[age])
			past.Denied = slices.Insert(past.Denied, 0, denied[age])
		}
	}
	return past
}
