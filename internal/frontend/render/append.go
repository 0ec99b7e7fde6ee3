package render

import (
	"math"
	"math/bits"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/web"
	"github.com/jatah-io/jatah/internal/spec"
)

func appendRemaining(b []byte, d *core.Decision) []byte {
	b = appendSFInt(b, d.Remaining)
	if wait := resetOf(d); wait != bucket.Never {
		b = append(b, ";t="...)
		b = appendSFInt(b, web.CeilSeconds(wait))
	}
	return b
}

// resetOf returns the wait that a client is told together with Remaining, or Never for none. A client reads r=0;t=N as
// "send nothing for N seconds", so this is not ResetAfter: a daily bucket has its next token long before it is full.
//
// A wait of 0 means "try again now", so it is left out if the request can never pass or the limit has nothing to give.
func resetOf(d *core.Decision) time.Duration {
	switch {
	//jatah:mutant-names t-is-wait-for-next-token
	case d.ResetAfter == bucket.Never: // permits return at no known time
		return bucket.Never
	case d.RetryAfter > 0 && d.RetryAfter != bucket.Never:
		return d.RetryAfter
	case d.RefillAfter > 0:
		//jatah:mutant t-is-wait-for-next-token
		return d.RefillAfter
	}
	if usableNow := d.OK && d.Remaining > 0 && d.RetryAfter == 0; usableNow {
		return 0
	}
	return bucket.Never
}

// AppendPolicy writes a limit's RateLimit-Policy list, with one member for each rate. The first member has the limit's
// name. The others add -2, -3 and so on.
func AppendPolicy(b []byte, l *hybrid.KeyLimit) []byte {
	if l.Algorithm == spec.Concurrency {
		return append(appendPolicyItem(b, l.Name, bucket.Rate{}, l.Max), `;qu="concurrent-requests"`...)
	}
	if len(l.Rates) == 0 {
		return appendPolicyItem(b, l.Name, l.Rate, l.Capacity)
	}
	for i, r := range l.Rates {
		name, quota := l.Name, r.Count
		switch {
		case i > 0:
			name += "-" + strconv.Itoa(i+1)
			b = append(b, ", "...)
		case l.Burst > 0 && r.Count > 0:
			quota = l.Burst
		}
		b = appendPolicyItem(b, name, r, quota)
	}
	return b
}

// appendPolicyItem writes one rate of RateLimit-Policy. q is the burst, and w is its refill time in seconds, rounded
// up. w is left out if the limit never refills, or refills in less than a second: w=1 would understate that rate.
func appendPolicyItem(b []byte, name string, r bucket.Rate, burst int64) []byte {
	b = append(appendSFString(b, name), ";q="...)
	b = appendSFInt(b, burst)
	takesASecond := float64(burst)*float64(r.Per) >= float64(r.Count)*float64(time.Second)
	if r.Count > 0 && takesASecond {
		b = append(b, ";w="...)
		b = appendSFInt(b, fillSeconds(r, burst))
	}
	return b
}

// fillSeconds is burst*per/count in seconds, rounded up; it saturates.
func fillSeconds(r bucket.Rate, burst int64) int64 {
	hi, lo := bits.Mul64(uint64(burst), uint64(r.Per))
	count, second := uint64(r.Count), uint64(time.Second)
	high, part := hi/count, hi%count
	low, rest := bits.Div64(part, lo, count) // high:low are nanoseconds
	if high >= second {
		return math.MaxInt64
	}
	seconds, frac := bits.Div64(high, low, second)
	if seconds >= math.MaxInt64 {
		return math.MaxInt64
	}
	if frac > 0 || rest > 0 {
		seconds++
	}
	return int64(seconds)
}

// appendSFString writes a String of RFC 9651. Bytes outside printable ASCII become question marks.
func appendSFString(b []byte, s string) []byte {
	b = append(b, '"')
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ' || c > '~':
			b = append(b, '?')
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}

// appendSFInt writes an Integer of RFC 9651, which has at most 15 digits.
func appendSFInt(b []byte, n int64) []byte {
	const most = 999_999_999_999_999
	return strconv.AppendInt(b, min(max(n, -most), most), 10)
}
