package bucket

import "time"

// fixedWindow counts the usage in each window. Up to twice the limit can pass in a short time around a window boundary.
// Debt expires with its window.
//
// Data is two varints: the number of the window, and the tokens used in it.
type fixedWindow struct {
	quota
	windows windows
}

func compileFixed(s Spec, r Rate) (algorithm, error) {
	q, err := newQuota(r)
	if err != nil {
		return nil, err
	}
	switch {
	case s.BillingDay < 0 || s.BillingDay > 31:
		return nil, specError("billing_day is %d; give a day of the month, from 1 to 31", s.BillingDay)
	case s.BillingDay != 0 && s.Calendar != "month":
		return nil, specError("billing_day needs the calendar month; set calendar to month, or leave billing_day out")
	}
	if s.Calendar == "" {
		if s.Timezone != "" {
			return nil, specError("timezone %q needs a calendar; set calendar to day, for example", s.Timezone)
		}
		return &fixedWindow{q, windows{length: int64(r.Per)}}, nil
	}
	per, ok := nominal(s.Calendar)
	if !ok {
		return nil, specError("calendar %q is unknown; use hour, day, week, month or year", s.Calendar)
	}
	if r.Per != per && r.Count != 0 {
		return nil, specError("calendar %s needs a rate per %s, not %s", s.Calendar, s.Calendar, r)
	}
	zone, err := loadZone(s.Timezone)
	if err != nil {
		return nil, err
	}
	return &fixedWindow{q, windows{int64(per), &calendar{s.Calendar, zone, max(s.BillingDay, 1)}}}, nil
}

func (f *fixedWindow) share(k, rank int64) algorithm {
	return &fixedWindow{f.divide(k, rank), f.windows}
}

func (f *fixedWindow) retention() time.Duration {
	length := time.Duration(f.windows.length)
	switch {
	case f.windows.calendar == nil || length < day:
		return length
	case length < month:
		return length + 2*time.Hour // allow for a daylight saving transition
	}
	return length + day + 2*time.Hour
}

// read returns the usage and the end of its window. Both are 0 if the usage has expired.
func (f *fixedWindow) read(s State, now int64) (used, end int64) {
	in := varints(s.Data)
	end = f.windows.read(in.next(), s.Updated)
	used = in.count()
	if used == 0 || end <= now {
		return 0, 0
	}
	return used, end
}

// write returns the Data. An end of 0 means the current window.
func (f *fixedWindow) write(data []byte, now, used, end int64) []byte {
	if end == 0 {
		end = f.windows.end(now)
	}
	return appendCount(f.windows.write(data[:0], end), used)
}

func (f *fixedWindow) level(s State, now int64) level {
	used, _ := f.read(s, now)
	return level{whole: f.tokens - used}
}

func (f *fixedWindow) wait(s State, now, n int64) time.Duration {
	if used, end := f.read(s, now); used+n > f.tokens {
		return until(end, now)
	}
	return 0
}

func (f *fixedWindow) reset(s State, now int64) time.Duration { return f.wait(s, now, f.tokens) }

func (f *fixedWindow) charge(s State, now, n int64) []byte {
	used, end := f.read(s, now)
	return f.write(s.Data, now, addCapped(used, n, f.maxUsed), end)
}

func (f *fixedWindow) take(s *State, now, n int64) (o Outcome, wasNew bool) {
	used, end := f.read(*s, now)
	if used+n > f.tokens {
		return Outcome{Remaining: f.tokens - used, Wait: until(end, now), Reset: until(end, now)}, false
	}
	if used == 0 {
		end = f.windows.end(now)
	}
	*s = State{now, f.write(s.Data, now, used+n, end)}
	return Outcome{OK: true, Remaining: f.tokens - used - n, Reset: until(end, now)}, used == 0
}

func (f *fixedWindow) refund(s State, now, n int64, t Taken) []byte {
	used, end := f.read(s, now)
	// An expired take is not refunded, even if Ago is slightly short and points into the current window.
	unknown := t.Ago == 0
	// A month may have started under a different billing day, in which case only the take knows when it ends.
	knowsEnd := f.windows.calendar != nil && t.Reset > 0
	inThisWindow := !t.expired() && (knowsEnd || f.windows.end(now-int64(t.Ago)) == end)
	if unknown || inThisWindow {
		used = max(used-n, 0)
	}
	return f.write(s.Data, now, used, end)
}

func (f *fixedWindow) add(s, other State, now, limit int64) []byte {
	used, end := f.read(s, now)
	more, otherEnd := f.read(other, now)
	// One state's clock is ahead and has already ended the window. That window's usage must not carry into the next.
	if first := min(end, otherEnd); end != otherEnd && first > now && first-now <= maxSkew {
		return f.add(s, other, first, limit)
	}
	return f.write(s.Data, now, addCapped(used, min(more, limit), f.maxUsed), max(end, otherEnd))
}
