package main

import (
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
)

// Each fault lasts from second 10 to second 20.
func TestTheVerdictOnAUser(t *testing.T) {
	at := func(second time.Duration, cost int64, ok bool, source string) answer {
		when := second * time.Second
		return answer{span: span{when, when}, Decision: client.Decision{OK: ok, Cost: cost, Source: source}}
	}
	full := at(1, quota, true, "owner")
	for name, c := range map[string]struct {
		fault   Kind
		answers []answer
		broken  string
	}{
		"a token too many is denied": {Clock,
			[]answer{full, at(2, 1, false, "owner")}, ""},
		"a token is left": {Kill,
			[]answer{at(1, quota-1, true, "owner"), at(2, 1, false, "owner")}, "denial"},
		"a restart admits nothing more": {Restart,
			[]answer{full, at(11, 2, true, "owner")}, "too many"},
		"a crash may": {Kill,
			[]answer{full, at(11, quota, true, "owner")}, ""},
		"but only once": {Kill,
			[]answer{full, at(21, quota, true, "owner"), at(22, 2, true, "owner")}, "too many"},
		"an acting owner": {Isolate,
			[]answer{at(11, 500, true, "fallback"), at(12, 500, true, "fallback")}, ""},
		"more than a share": {Isolate,
			[]answer{at(11, 1, true, "fallback"), at(15, 200, true, "fallback"), at(16, 200, true, "fallback")}, "share"},
		"a late owner gives new shares": {Stutter,
			[]answer{at(11, 1, true, "fallback"), at(15, 200, true, "fallback"), at(16, 200, true, "fallback")}, ""},
	} {
		r := &run{o: Options{Log: t.Logf, Nodes: 5}, c: new(cluster), load: newLoad(nil, nil), watch: new(watch)}
		r.steps = []done{{event: event{from: 10 * time.Second, to: 20 * time.Second, kind: c.fault, nodes: []int{0}}}}
		if e := &r.steps[0].event; c.fault == Isolate {
			e.isolated = span{e.from, e.to}
		}
		u := newUser(client.Limit{Name: "api"}, bucket.Per(quota, day), "u")
		u.answers = c.answers
		r.tally.add(u)
		r.checkKeys()
		if got := strings.Join(r.broken, "\n"); (got != "") != (c.broken != "") || !strings.Contains(got, c.broken) {
			t.Errorf("%s: broken %q, want %q", name, got, c.broken)
		}
	}
}
