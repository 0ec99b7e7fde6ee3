package bucket

import (
	"encoding/binary"
	"math"
	"math/bits"
	"time"
)

const (
	maxTokens int64 = 1 << 50 // the largest limit
	maxCount  int64 = 1 << 56 // the largest count in a state, so that sums of a few fit an int64
	maxDebt         = 8       // the largest debt that a charge leaves, as a multiple of the limit
)

// uint128 is an unsigned number whose arithmetic saturates at both ends.
type uint128 struct{ hi, lo uint64 }

func mul(a, b uint64) uint128 {
	hi, lo := bits.Mul64(a, b)
	return uint128{hi, lo}
}

func (x uint128) add(y uint128) uint128 {
	lo, carry := bits.Add64(x.lo, y.lo, 0)
	hi, carry := bits.Add64(x.hi, y.hi, carry)
	return uint128{hi | -carry, lo | -carry} // -carry has all bits set after an overflow
}

func (x uint128) sub(y uint128) uint128 {
	lo, borrow := bits.Sub64(x.lo, y.lo, 0)
	hi, borrow := bits.Sub64(x.hi, y.hi, borrow)
	return uint128{hi &^ -borrow, lo &^ -borrow} // -borrow has all bits set if y is larger
}

func (x uint128) less(y uint128) bool {
	_, borrow := bits.Sub64(x.lo, y.lo, 0)
	_, borrow = bits.Sub64(x.hi, y.hi, borrow)
	return borrow != 0
}

func (x uint128) min(y uint128) uint128 {
	if x.less(y) {
		return x
	}
	return y
}

func (x uint128) max(y uint128) uint128 {
	if x.less(y) {
		return y
	}
	return x
}

// div returns x/d and the remainder. The quotient saturates, also if d is 0.
func (x uint128) div(d uint64) (quotient int64, rest uint64) {
	if x.hi >= d {
		return math.MaxInt64, 0
	}
	q, rest := bits.Div64(x.hi, x.lo, d)
	return int64(min(q, math.MaxInt64)), rest
}

// ceil returns x/d, rounded up.
func (x uint128) ceil(d uint64) int64 {
	q, rest := x.div(d)
	return addSat(q, int64(min(rest, 1)))
}

// scale returns x*num/den, rounded up. It is exact while x/den and num fit an int64.
func (x uint128) scale(num, den uint64) uint128 {
	if num == den {
		return x
	}
	q, rest := x.div(den)
	return mul(uint64(q), num).add(uint128{lo: uint64(mul(rest, num).ceil(den))})
}

// divisor divides by a fixed number through its reciprocal. On many processors that is several times faster.
type divisor struct{ n, reciprocal uint64 }

func newDivisor(n uint64) divisor { return divisor{n, math.MaxUint64 / max(n, 1)} }

// divide returns x/n and the remainder.
func (d divisor) divide(x uint64) (quotient, rest uint64) {
	quotient, _ = bits.Mul64(x, d.reciprocal) // exact, or too small by 1
	rest = x - quotient*d.n
	if rest >= d.n {
		return quotient + 1, rest - d.n
	}
	return quotient, rest
}

// divideWide is x.div(n).
func (d divisor) divideWide(x uint128) (quotient int64, rest uint64) {
	if x.hi != 0 {
		return x.div(d.n)
	}
	q, rest := d.divide(x.lo)
	return int64(min(q, math.MaxInt64)), rest
}

func gcd(a, b uint64) uint64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// addSat returns a+b for b >= 0, saturating at math.MaxInt64.
func addSat[T int64 | time.Duration](a, b T) T { return min(a, math.MaxInt64-b) + b }

// addCapped returns used+n, capped at limit. A value that already exceeds limit is left unchanged.
func addCapped(used, n, limit int64) int64 { return max(used, min(addSat(used, n), limit)) }

// until returns the wait from now to t, or Never if t has saturated.
func until(t, now Instant) time.Duration {
	if t == math.MaxInt64 && now < t {
		return Never
	}
	return t.Sub(now)
}

// wholeShare returns tokens/k, rounded up or down depending on rank, so that the shares of all ranks sum to tokens.
func wholeShare(tokens, k, rank int64) int64 { return (tokens + k - 1 - rank) / k }

// varints reads State.Data. Missing and malformed numbers are 0.
type varints []byte

func (v *varints) next() uint64 {
	x, size := binary.Uvarint(*v)
	*v = (*v)[max(size, 0):]
	return x
}

func (v *varints) count() int64 { return int64(min(v.next(), uint64(maxCount))) }

// peekByte returns the next byte, which is not a varint.
func (v varints) peekByte() byte {
	if len(v) == 0 {
		return 0
	}
	return v[0]
}

// blob reads a length-prefixed byte string.
func (v *varints) blob() []byte {
	size := v.next()
	b := (*v)[:min(size, uint64(len(*v)))]
	*v = (*v)[len(b):]
	return b
}

func appendCount(b []byte, n int64) []byte { return binary.AppendUvarint(b, uint64(n)) }
