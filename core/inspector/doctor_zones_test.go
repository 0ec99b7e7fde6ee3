package inspector

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/jatah-io/jatah/inspect"
)

func TestFindingsOfZones(t *testing.T) {
	for _, c := range []struct {
		zones string // a letter for each member, a capital for a voter; x names no zone
		age   time.Duration
		note  bool
		want  string // "": nothing is found
	}{
		{zones: "XXX"},
		{zones: "A"},
		{zones: "ABC"},
		{zones: "AaaaBC"},
		{zones: "AAA", note: true, want: "All nodes ... zone a"},
		{zones: "ABXx", age: time.Minute, note: true, want: "n3 and n4 ... cluster.zone"},
		{zones: "ABXx", age: 2 * time.Hour, want: "n3 and n4 ... cluster.zone"},
		{zones: "ABBa", note: true, want: "zone b ... 2 of 3 votes ... three zones"},
		{zones: "Ab", note: true, want: "zone a ... 1 of 1 vote for"},
	} {
		w := review{info: inspect.Info{K: len(c.zones), Members: []inspect.MemberInfo{{Name: "gone", State: inspect.Failed}}}}
		w.reports = map[string]*healthReport{}
		for i, letter := range c.zones {
			w.reports[fmt.Sprint("n", i+1)] = &healthReport{Membership: &membershipStatus{Uptime: c.age}}
			w.info.Members = append(w.info.Members, inspect.MemberInfo{Name: fmt.Sprint("n", i+1), InView: true,
				Zone: strings.Trim(strings.ToLower(string(letter)), "x"), Voter: unicode.IsUpper(letter)})
		}
		w.checkZones()
		wantFinding(t, c.zones, w.out, c.note, c.want)
	}
}
