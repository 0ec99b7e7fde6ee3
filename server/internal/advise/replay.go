package advise

import (
	"cmp"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	mostDenied = 5   // users that a trial names
	maxSpans   = 200 // of a timeline, and of the levels of a bucket
)

// trial is a Trial while it is counted.
type trial struct {
	Trial
	rule   *bucket.Meter
	top    []deniedUser
	shared []deniedUser // the most denied of those with many accounts

	ordinary int64 // denied users who neither guess nor share a key
}

type deniedUser struct {
	User
	key         string // as in the spool
	first, last int64  // times of requests
}

func moreDeniedFirst(a, b deniedUser) int {
	return cmp.Or(cmp.Compare(b.Denied, a.Denied), cmp.Compare(a.key, b.key))
}

// replayedUser is one user during the replay. It has a bucket for each trial.
type replayedUser struct {
	profile
	buckets []replayedBucket
}

type replayedBucket struct {
	state  bucket.State
	denied int64
}

// replay decides every request under every rule.
func (a *analysis) replay(rules []*bucket.Meter) error {
	slots := divide(a.From.UnixNano(), a.To.UnixNano())
	for _, rule := range rules {
		t := &trial{rule: rule}
		t.Trial = Trial{Limit: rule.String(), PerMinute: 60 * rule.PerSecond(), Burst: rule.Limit()}
		for i := range slots.count {
			t.Timeline = append(t.Timeline, Slot{At: time.Unix(0, slots.begin(i)).UTC()})
		}
		a.trials = append(a.trials, t)
	}
	a.trials[0].Limit = a.Proposal.Limit

	play := func(p *replayedUser, e *event) {
		if p.buckets == nil {
			p.buckets = make([]replayedBucket, len(a.trials))
		}
		p.add(e)
		for i, t := range a.trials {
			slot := &t.Timeline[slots.index(e.at)]
			slot.Requests++
			outcome, _ := t.rule.Take(&p.buckets[i].state, clock.Instant(e.at), 1)
			if !outcome.OK {
				slot.Denied++
				p.buckets[i].denied++
			}
		}
	}
	if err := eachUser(a.spool, play, a.countDenials); err != nil {
		return err
	}

	for _, t := range a.trials {
		for _, u := range t.top {
			levels, err := a.bucketLevels(t.rule, u)
			if err != nil {
				return err
			}
			u.Bucket = levels
			t.MostDenied = append(t.MostDenied, u.User)
		}
		a.Trials = append(a.Trials, t.Trial)
	}
	return nil
}

func (a *analysis) countDenials(key string, p *replayedUser) {
	for i, t := range a.trials {
		denied := p.buckets[i].denied
		if denied == 0 {
			continue
		}
		u := deniedUser{key: key, first: p.first, last: p.last, User: User{Key: printable(key),
			Kind: p.kind(a.heavyRate), Requests: p.requests, Denied: denied, Accounts: len(p.accounts)}}
		t.Requests += denied
		t.Users++
		t.top = keepTop(t.top, u, mostDenied, moreDeniedFirst)
		if u.Kind == "" {
			t.NormalUsers++
		}
		if u.Kind != Shared && u.Kind != Failing {
			t.ordinary++
		}
		if u.Kind == Shared {
			t.shared = keepTop(t.shared, u, 1, moreDeniedFirst)
		}
	}
}

// bucketLevels replays one user again, and returns the lowest level of the bucket in each span of time.
func (a *analysis) bucketLevels(rule *bucket.Meter, u deniedUser) ([]Point, error) {
	spans := divide(u.first, u.last)
	var points []Point
	var state bucket.State
	err := a.spool.read(a.spool.partOf([]byte(u.key)), func(e *event) error {
		if string(e.key) != u.key {
			return nil
		}
		for len(points) <= spans.index(e.at) {
			at := spans.begin(len(points))
			points = append(points, Point{At: time.Unix(0, at).UTC(), Tokens: rule.Tokens(state, clock.Instant(at))})
		}
		point := &points[len(points)-1]
		outcome, _ := rule.Take(&state, clock.Instant(e.at), 1)
		if !outcome.OK {
			point.Denied++
		}
		point.Tokens = min(point.Tokens, rule.Tokens(state, clock.Instant(e.at)))
		return nil
	})
	return points, err
}

// spans divide a time into at most maxSpans equal spans. Times are nanoseconds.
type spans struct {
	start, length int64
	count         int
}

// divide returns spans of a round length that hold the times from first to last.
func divide(first, last int64) spans {
	// The span of the first time begins before it, and so may cost one more.
	least := time.Duration(last/(maxSpans-1)-first/(maxSpans-1)) + 1
	length := least.Truncate(24*time.Hour) + 24*time.Hour
	for _, seconds := range []time.Duration{1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 3 * 3600, 6 * 3600} {
		if seconds*time.Second >= least {
			length = seconds * time.Second
			break
		}
	}
	s := spans{start: first - first%int64(length), length: int64(length)}
	s.count = s.index(last) + 1
	return s
}

func (s spans) index(at int64) int { return int((at - s.start) / s.length) }

func (s spans) begin(i int) int64 { return s.start + int64(i)*s.length }
