package command

import (
	"bytes"
	"errors"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// Redis adds floats as C's long double. The constants describe that type on x86-64. With float64, INCRBYFLOAT would
// give 0.30000000000000004 where Redis gives 0.3.
const (
	longBits    = 64
	longMaxExp  = 16384
	longMinExp  = -16445
	longMaxText = 5119
)

// The finite ends of long double. They are shared, and must not be changed.
var (
	longMax = new(big.Float).SetMantExp(newLong().SetUint64(math.MaxUint64), longMaxExp-longBits)
	longMin = newLong().Neg(longMax)
)

func newLong() *big.Float { return new(big.Float).SetPrec(longBits) }

func fitsLong(f *big.Float) bool { return !f.IsInf() && f.MantExp(nil) <= longMaxExp }

// parseFloat reads a number in the syntax of C. NaN is not accepted.
// outOfRange says that the number was rounded to infinity or to zero.
func parseFloat(text []byte) (f float64, outOfRange, ok bool) {
	s := strings.ToLower(view(text))
	exponent := "e"
	if strings.Contains(s, "x") {
		exponent = "p"
		if !strings.Contains(s, "p") {
			s += "p0" // Go requires the exponent of a hexadecimal number
		}
	}
	f, err := strconv.ParseFloat(s, 64)
	if errors.Is(err, strconv.ErrSyntax) || math.IsNaN(f) || strings.Contains(s, "_") {
		return 0, false, false
	}
	mantissa, _, _ := strings.Cut(s, exponent)
	tooLarge := err != nil
	tooSmall := f == 0 && strings.Trim(mantissa, "+-0.x") != ""
	return f, tooLarge || tooSmall, true
}

// long reads a long double, which may be infinite. After an error the result is zero.
func (a *arguments) long(text []byte, errorText string) *big.Float {
	short, outOfRange, ok := parseFloat(text)
	if a.failIf(!ok || len(text) > longMaxText, errorText) {
		return newLong()
	}
	zeroOrInfinite := short == 0 || math.IsInf(short, 0)
	if zeroOrInfinite && !outOfRange {
		return newLong().SetFloat64(short)
	}
	f, _, err := newLong().Parse(view(text), 0)
	if a.failIf(err != nil, errorText) {
		return newLong()
	}
	tooSmall := f.Sign() == 0 || f.MantExp(nil) < longMinExp
	if a.failIf(tooSmall || !fitsLong(f), errorText) {
		return newLong()
	}
	return f
}

// formatLong writes at most 17 decimal places and no exponent.
func formatLong(f *big.Float) []byte {
	if f.MantExp(nil) < -longBits { // package big would compute thousands of digits, and then drop them
		return []byte("0")
	}
	text := bytes.TrimSuffix(bytes.TrimRight(f.Append(nil, 'f', 17), "0"), []byte("."))
	if string(text) == "-0" {
		return text[1:]
	}
	return text
}

// sumOfLongs returns x + y as text.
func (a *arguments) sumOfLongs(x, y *big.Float) []byte {
	const errInfinite = "ERR increment would produce NaN or Infinity"
	if a.failIf(x.IsInf() || y.IsInf(), errInfinite) {
		return nil
	}
	sum := newLong().Add(x, y)
	a.failIf(!fitsLong(sum), errInfinite)
	return formatLong(sum)
}

func (a *arguments) sum(x, y int64) int64 {
	a.failIf(overflows(x, y), "ERR increment or decrement would overflow")
	return x + y
}

// overflows says whether x + y is outside int64. Without an overflow, only a negative y makes the sum less than x.
func overflows(x, y int64) bool { return (x+y < x) != (y < 0) }

// orZero returns the digits of a counter. A missing counter is zero.
func orZero(digits []byte, found bool) []byte {
	if found {
		return digits
	}
	return zero
}

var zero = []byte("0")
