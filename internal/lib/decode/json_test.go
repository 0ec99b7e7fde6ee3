package decode_test

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/decode"
)

// outline shows shapes and texts of a value.
func outline(v decode.Value) string {
	switch v.Shape {
	case decode.Null:
		return "null"
	case decode.Sequence:
		var s []string
		for _, item := range v.Items {
			s = append(s, outline(item))
		}
		return "[" + strings.Join(s, " ") + "]"
	case decode.Group:
		var s []string
		for _, m := range v.Members {
			s = append(s, m.Name.Text+":"+outline(m.Value))
		}
		return "{" + strings.Join(s, " ") + "}"
	}
	return map[decode.Shape]string{
		decode.String: "s", decode.Whole: "i", decode.Fraction: "f", decode.Bool: "b",
	}[v.Shape] + v.Text
}

func TestFromJSON(t *testing.T) {
	for text, want := range map[string]string{
		` {"a":1,"b":[2.5,1e3,-4,"x\u00e9",true,null],"c":{},` +
			`"d":[{"e":false}]} `: `{a:i1 b:[f2.5 f1e3 i-4 sxé btrue null] c:{} d:[{e:bfalse}]}`,
		`{"a":1,"a":"2"}`:                `{a:i1 a:s2}`,
		`["a\"],\\",[ ],-0.5]`:           `[sa"],\ [] f-0.5]`,
		"{\"a\"\t:\r\n1\n}":              `{a:i1}`,
		`"text"`:                         `stext`,
		`123456789012345678901234567890`: `i123456789012345678901234567890`,
	} {
		if v, err := decode.FromJSON([]byte(text)); err != nil || outline(v) != want {
			t.Errorf("%s: %s, %v, want %s", text, outline(v), err, want)
		}
	}
	for text, want := range map[string]string{
		"":                         "it is not JSON, at line 1, column 1",
		"{\n \"a\": 1,\n}":         "it is not JSON, at line 3, column 1",
		"{} {}":                    "it is not JSON, at line 1, column 4",
		"\"\xff\"":                 "it is not UTF-8 text",
		strings.Repeat("[", 20000): "it is not JSON",
	} {
		if _, err := decode.FromJSON([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.20q: %v, want %s", text, err, want)
		}
	}
}
