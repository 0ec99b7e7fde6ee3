package yamltree

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/userinput"
)

// JSON writes a value of a [File] so that package decode reads the same from both. Repeated keys stay, for that package
// to report.
func JSON(v decode.Value) ([]byte, *Problem) {
	var problem *Problem
	var encode func(decode.Value) string
	encode = func(v decode.Value) string {
		switch v.Shape {
		case decode.Unsupported:
			problem = &Problem{PlaceOf(v), "this is " + v.Text}
		case decode.Sequence:
			return "[" + strings.Join(convert.All(v.Items, encode), ",") + "]"
		case decode.Group:
			member := func(m decode.Member) string { return quote(m.Name.Text) + ":" + encode(m.Value) }
			return "{" + strings.Join(convert.All(v.Members, member), ",") + "}"
		}
		return scalarJSON(v)
	}
	text := encode(v)
	return []byte(text), problem
}

// scalarJSON respells the numbers that JSON lacks, such as +5 and .5. One that decode would reject becomes a string.
func scalarJSON(v decode.Value) string {
	switch v.Shape {
	case decode.Null:
		return "null"
	case decode.Bool:
		return strings.ToLower(v.Text)
	case decode.Whole:
		if n, err := userinput.ParseWhole(v.Text, math.MinInt64); err == nil {
			return strconv.FormatInt(n, 10)
		}
	case decode.Fraction:
		if n, err := strconv.ParseFloat(v.Text, 64); err == nil {
			return strconv.FormatFloat(n, 'f', -1, 64)
		}
	}
	return quote(v.Text)
}

func quote(text string) string {
	quoted, _ := json.Marshal(text) // a string always has an encoding
	return string(quoted)
}
