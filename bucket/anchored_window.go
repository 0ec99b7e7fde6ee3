package bucket

import "time"

// anchoredWindow is a fixed window that begins with the key's first use, like a counter with an expiry in Redis.
// The next window begins with the first use after its end. So keys do not all start anew at the same moment.
// A debt ends with its window.
//
// Data is two varints: the rest of the window at State.Updated in ns, and the tokens used in it.
type anchoredWindow struct {
	quota
	length int64
}

func compileAnchored(_ Spec, r Rate) (algorithm, error) {
	q, err := newQuota(r)
	return &anchoredWindow{q, int64(r.Per)}, err
}

func (a *anchoredWindow) share(k, rank int64) algorithm {
	return &anchoredWindow{a.divide(k, rank), a.length}
}

func (a *anchoredWindow) memory() time.Duration { return time.Duration(a.length) }

// read returns what is used, and the rest of the window. A key that has used nothing has its whole window ahead.
func (a *anchoredWindow) read(s State, now int64) (used, rest int64) {
	in := varints(s.Data)
	rest = int64(min(in.next(), uint64(a.length))) - (now - max(s.Updated, 0))
	used = in.amount()
	if used == 0 || rest <= 0 {
		return 0, a.length
	}
	return used, rest
}

func (a *anchoredWindow) write(data []byte, used, rest int64) []byte {
	data = appendAmount(data[:0], max(rest, 0))
	return appendAmount(data, used)
}

func (a *anchoredWindow) level(s State, now int64) level {
	used, _ := a.read(s, now)
	return level{whole: a.tokens - used}
}

func (a *anchoredWindow) wait(s State, now, n int64) time.Duration {
	if used, rest := a.read(s, now); used+n > a.tokens {
		return time.Duration(rest)
	}
	return 0
}

func (a *anchoredWindow) reset(s State, now int64) time.Duration { return a.wait(s, now, a.tokens) }

func (a *anchoredWindow) charge(s State, now, n int64) []byte {
	used, rest := a.read(s, now)
	return a.write(s.Data, deepen(used, n, a.most), rest)
}

func (a *anchoredWindow) refund(s State, now, n int64, t Taken) []byte {
	used, rest := a.read(s, now)
	// A hand-off moves a window a little, so the take that began the window may seem to lie before it.
	slack := min(a.length/100, int64(100*time.Millisecond))
	inThisWindow := int64(t.Ago)-slack <= a.length-rest
	if inThisWindow && !t.over() {
		used = max(used-n, 0)
	}
	return a.write(s.Data, used, rest)
}

// add keeps the window that began first.
func (a *anchoredWindow) add(s, other State, now, most int64) []byte {
	used, rest := a.read(s, now)
	if more, otherRest := a.read(other, now); most > 0 {
		used = deepen(used, min(more, most), a.most)
		rest = min(rest, otherRest)
	}
	return a.write(s.Data, used, rest)
}
