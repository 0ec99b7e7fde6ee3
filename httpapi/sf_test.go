package httpapi

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/frontend/render"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// policyItem is a structured-field item after RFC 9651: a string with the integer parameters q and w.
var policyItem = regexp.MustCompile(`^("(?:[ !#-\[\]-~]|\\["\\])*");q=(\d{1,15})(?:;w=\d{1,15})?$`)

func FuzzNamesSurviveAsStructuredFieldStrings(f *testing.F) {
	for _, s := range []string{"", "api", `a"b\c`, `\\"`, "a;b,c", "per-user/v1:x.y_z", "\x00\u00e9"} {
		f.Add(s, int64(5), int64(7))
	}
	f.Fuzz(func(t *testing.T, name string, count, burst int64) {
		l := &hybrid.KeyLimit{Capacity: max(0, burst), Spec: spec.Spec{Name: name, Rate: jatah.PerHour(max(0, count))}}
		policy := string(render.AppendPolicy(nil, l))
		item := policyItem.FindStringSubmatch(policy)
		if item == nil {
			t.Fatalf("policy = %q, want one structured-field item", policy)
		}
		var want strings.Builder
		for _, c := range []byte(name) {
			if c < ' ' || c > '~' {
				c = '?'
			}
			want.WriteByte(c)
		}
		expect.Equal(t, "name", item[1], strconv.Quote(want.String()))
		expect.Equal(t, "q", item[2], fmt.Sprint(min(l.Capacity, 999_999_999_999_999)))
	})
}
