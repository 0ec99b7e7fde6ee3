package dashboard

import "time"

const (
	// samples is the length of a history: five minutes.
	samples = 300
	// maxSeries is how many limits can have a history.
	maxSeries = 1000
)

// series is the rate of decisions to allow and to deny, per second, in a ring buffer.
type series struct {
	allowed, denied [samples]float32
	used            int // the last sample with traffic
}

func (s *series) set(at int, r rate) {
	s.allowed[at] = float32(r.allowed)
	s.denied[at] = float32(r.denied)
}

// history keeps the rates of the last samples. It is not safe for concurrent use.
type history struct {
	n      int // samples so far: the next is at n mod samples
	times  [samples]time.Time
	total  series
	limits map[string]*series
	full   bool // an active limit exceeded maxSeries
}

func newHistory() *history { return &history{limits: map[string]*series{}} }

// rate holds decisions per second.
type rate struct{ allowed, denied float64 }

func (r rate) plus(o rate) rate { return rate{r.allowed + o.allowed, r.denied + o.denied} }

// toward moves a smoothed rate toward a new sample.
func (r rate) toward(o rate) rate {
	return rate{smooth(r.allowed, o.allowed), smooth(r.denied, o.denied)}
}

// add takes one sample. Limits that are not in it were not used.
func (h *history) add(now time.Time, total rate, limits map[string]rate) {
	at := h.n % samples
	h.times[at] = now
	h.total.set(at, total)
	for name, s := range h.limits {
		if _, used := limits[name]; used {
			continue
		}
		if h.n-s.used >= samples {
			delete(h.limits, name)
			h.full = false
			continue
		}
		s.set(at, rate{})
	}
	for name, r := range limits {
		s := h.limits[name]
		if s == nil {
			if len(h.limits) >= maxSeries {
				h.full = true
				continue
			}
			s = new(series)
			h.limits[name] = s
		}
		s.set(at, r)
		s.used = h.n
	}
	h.n++
}

// historyBody is the history of one limit, or of all, as the page gets it.
type historyBody struct {
	Limit    string    `json:"limit"` // "": all
	Times    []int64   `json:"times"` // Unix, ms; each is later than the one before
	Allowed  []float32 `json:"allowed"`
	Denied   []float32 `json:"denied"`
	Recorded bool      `json:"recorded"` // false: there are more limits in use than are recorded
}

func (h *history) of(limit string) historyBody {
	p := historyBody{Limit: limit, Times: []int64{}, Allowed: []float32{}, Denied: []float32{}, Recorded: true}
	s := &h.total
	if limit != "" {
		s = h.limits[limit]
	}
	if s == nil {
		s = new(series)
		p.Recorded = !h.full
	}
	for i := max(0, h.n-samples); i < h.n; i++ {
		at := h.times[i%samples].UnixMilli()
		if n := len(p.Times); n > 0 && at <= p.Times[n-1] { // The clock was set back, so drop the older samples.
			p.Times = p.Times[:0]
			p.Allowed = p.Allowed[:0]
			p.Denied = p.Denied[:0]
		}
		p.Times = append(p.Times, at)
		p.Allowed = append(p.Allowed, s.allowed[i%samples])
		p.Denied = append(p.Denied, s.denied[i%samples])
	}
	return p
}
