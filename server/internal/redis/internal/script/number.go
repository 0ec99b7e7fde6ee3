package script

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// spaces are the bytes that C's isspace accepts.
const spaces = " \t\n\v\f\r"

// parseNumber reads a number as Lua 5.1 does, which uses C's strtod.
func parseNumber(s string) (float64, bool) {
	if x, err := strconv.ParseFloat(s, 64); err == nil {
		return x, !strings.Contains(s, "_")
	}
	s, _, _ = strings.Cut(s, "\x00")
	s = strings.Trim(s, spaces)
	if strings.EqualFold(s, "-nan") {
		return math.Copysign(math.NaN(), -1), true
	}
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0" // Go demands the exponent of a hexadecimal number
	}
	x, err := strconv.ParseFloat(s, 64)
	return x, !errors.Is(err, strconv.ErrSyntax) && !strings.Contains(s, "_")
}

// formatNumber writes a number as Lua 5.1 does, which uses C's "%.14g".
func formatNumber(x float64) string {
	switch {
	case x != 0 && math.Abs(x) < 1e14 && x == math.Trunc(x):
		return strconv.FormatInt(int64(x), 10)
	case isFinite(x):
		return strconv.FormatFloat(x, 'g', 14, 64)
	case math.Signbit(x):
		return "-" + formatNumber(math.Abs(x))
	case math.IsNaN(x):
		return "nan"
	}
	return "inf"
}

func isFinite(x float64) bool { return math.Abs(x) <= math.MaxFloat64 }

// toInt64 drops the fraction. A number that does not fit gives what Redis gives on x86, on every processor.
func toInt64(x float64) int64 {
	if math.Abs(x) < 1<<63 {
		return int64(x)
	}
	return math.MinInt64
}

// toUint64 is like toInt64, but also keeps the numbers that need all 64 bits.
func toUint64(x float64) uint64 {
	if x >= 1<<63 {
		return uint64(toInt64(x-1<<63)) ^ 1<<63
	}
	return uint64(toInt64(x))
}

func (m *machine) toNumber(v lua.LValue) (float64, bool) {
	if s, ok := v.(lua.LString); ok {
		m.spend(len(s) / 2)
		return parseNumber(string(s))
	}
	x, ok := v.(lua.LNumber)
	return float64(x), ok
}

// toString converts strings and numbers.
func toString(v lua.LValue) (string, bool) {
	if x, ok := v.(lua.LNumber); ok {
		return formatNumber(float64(x)), true
	}
	s, ok := v.(lua.LString)
	return string(s), ok
}

// plainText converts any value, without metamethods.
func plainText(v lua.LValue) string {
	if s, ok := toString(v); ok {
		return s
	}
	return v.String()
}

var mathLibrary = map[string]builtin{
	"abs":        unary(math.Abs),
	"acos":       unary(math.Acos),
	"asin":       unary(math.Asin),
	"atan":       unary(math.Atan),
	"atan2":      binary(math.Atan2),
	"ceil":       unary(math.Ceil),
	"cos":        unary(math.Cos),
	"cosh":       unary(math.Cosh),
	"deg":        unary(func(x float64) float64 { return x / (math.Pi / 180) }),
	"exp":        unary(math.Exp),
	"floor":      unary(math.Floor),
	"fmod":       binary(math.Mod),
	"frexp":      frexp,
	"ldexp":      binary(func(x, e float64) float64 { return math.Ldexp(x, int(int32(toInt64(e)))) }),
	"log":        unary(math.Log),
	"log10":      unary(log10),
	"max":        extreme(func(x, best float64) bool { return x > best }),
	"min":        extreme(func(x, best float64) bool { return x < best }),
	"mod":        binary(math.Mod),
	"modf":       modf,
	"pow":        binary(math.Pow),
	"rad":        unary(func(x float64) float64 { return x * (math.Pi / 180) }),
	"random":     random,
	"randomseed": randomseed,
	"sin":        unary(math.Sin),
	"sinh":       unary(math.Sinh),
	"sqrt":       unary(math.Sqrt),
	"tan":        unary(math.Tan),
	"tanh":       unary(math.Tanh),
}

func unary(f func(float64) float64) builtin {
	return func(m *machine) int { return m.results(lua.LNumber(f(m.numberArg(1)))) }
}

func binary(f func(a, b float64) float64) builtin {
	return func(m *machine) int { return m.results(lua.LNumber(f(m.numberArg(1), m.numberArg(2)))) }
}

func extreme(better func(x, best float64) bool) builtin {
	return func(m *machine) int {
		best := m.numberArg(1)
		for i := 2; i <= m.GetTop(); i++ {
			if x := m.numberArg(i); better(x, best) {
				best = x
			}
		}
		return m.results(lua.LNumber(best))
	}
}

// log10 is exact for powers of ten, as in C. Go's result can be a little less, which math.floor would show.
func log10(x float64) float64 {
	y := math.Log10(x)
	if whole := math.Round(y); isFinite(y) && math.Pow10(int(whole)) == x {
		return whole
	}
	return y
}

func frexp(m *machine) int {
	fraction, exponent := math.Frexp(m.numberArg(1))
	return m.results(lua.LNumber(fraction), lua.LNumber(exponent))
}

func modf(m *machine) int {
	whole, fraction := math.Modf(m.numberArg(1))
	if math.IsInf(whole, 0) {
		fraction = 0
	}
	return m.results(lua.LNumber(whole), lua.LNumber(fraction))
}

func random(m *machine) int {
	x := rand.Float64()
	if m.random != nil {
		x = m.random.Float64()
	}
	if m.GetTop() == 0 {
		return m.results(lua.LNumber(x))
	}
	low := 1.0
	high := math.Trunc(m.numberArg(1))
	if m.GetTop() > 1 {
		low = high
		high = math.Trunc(m.numberArg(2))
	}
	if low > high {
		m.ArgError(m.GetTop(), "interval is empty")
	}
	return m.results(lua.LNumber(low + math.Floor(x*(high-low+1))))
}

func randomseed(m *machine) int {
	m.random = rand.New(rand.NewPCG(toUint64(m.numberArg(1)), 0))
	return 0
}

// bitLibrary is LuaBitOp. It works on 32 bits, and its results have a sign.
var bitLibrary = map[string]builtin{
	"tobit":   unary(func(x float64) float64 { return float64(int32(toBits(x))) }),
	"bnot":    unary(func(x float64) float64 { return float64(int32(^toBits(x))) }),
	"bswap":   unary(func(x float64) float64 { return float64(int32(bits.ReverseBytes32(toBits(x)))) }),
	"band":    bitwise(func(a, b uint32) uint32 { return a & b }),
	"bor":     bitwise(func(a, b uint32) uint32 { return a | b }),
	"bxor":    bitwise(func(a, b uint32) uint32 { return a ^ b }),
	"lshift":  shift(func(a uint32, n int) uint32 { return a << n }),
	"rshift":  shift(func(a uint32, n int) uint32 { return a >> n }),
	"arshift": shift(func(a uint32, n int) uint32 { return uint32(int32(a) >> n) }),
	"rol":     shift(bits.RotateLeft32),
	"ror":     shift(func(a uint32, n int) uint32 { return bits.RotateLeft32(a, -n) }),
	"tohex":   tohex,
}

// toBits rounds to an integer, and returns its low bits. The sum has those bits at the end of its mantissa.
func toBits(x float64) uint32 { return uint32(math.Float64bits(x + 3<<51)) }

func bitwise(f func(a, b uint32) uint32) builtin {
	return func(m *machine) int {
		result := toBits(m.numberArg(1))
		for i := 2; i <= m.GetTop(); i++ {
			result = f(result, toBits(m.numberArg(i)))
		}
		return m.results(lua.LNumber(int32(result)))
	}
}

func shift(f func(a uint32, n int) uint32) builtin {
	return binary(func(a, n float64) float64 { return float64(int32(f(toBits(a), int(toBits(n)%32)))) })
}

func tohex(m *machine) int {
	digits := fmt.Sprintf("%08x", toBits(m.numberArg(1)))
	n := m.intArgOr(2, 8)
	if n < 0 {
		digits = strings.ToUpper(digits)
		n = -n
	}
	return m.results(lua.LString(digits[8-min(n, 8):]))
}
