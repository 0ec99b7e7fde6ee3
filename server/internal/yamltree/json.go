package yamltree

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/userinput"
)

// JSON writes a value of a [File] so that package decode reads the same from both. Repeated keys stay, for that package
// to report.
func JSON(v decode.Value) ([]byte, *Problem) {
	var w jsonWriter
	w.write(v)
	return w.out, w.problem
}

type jsonWriter struct {
	out     []byte
	problem *Problem
}

func (w *jsonWriter) write(v decode.Value) {
	switch v.Shape {
	case decode.Unsupported:
		w.problem = &Problem{PlaceOf(v), "this is " + v.Text}
	case decode.Sequence:
		w.out = append(w.out, '[')
		for i, item := range v.Items {
			w.separate(i)
			w.write(item)
		}
		w.out = append(w.out, ']')
	case decode.Group:
		w.out = append(w.out, '{')
		for i, member := range v.Members {
			w.separate(i)
			w.out = append(append(w.out, quote(member.Name.Text)...), ':')
			w.write(member.Value)
		}
		w.out = append(w.out, '}')
	default:
		w.out = append(w.out, scalarJSON(v)...)
	}
}

func (w *jsonWriter) separate(index int) {
	if index > 0 {
		w.out = append(w.out, ',')
	}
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
