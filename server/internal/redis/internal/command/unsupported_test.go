package command

import (
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestUnsupportedNamesAreBoundedAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		u := Unsupported{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		for _, name := range []string{"sadd", "\x1b[2J", "a\n", "", strings.Repeat("f", 32)} {
			u.Add([]byte(name))
		}
		if got := u.Counts(); !maps.Equal(got, map[string]uint64{"SADD": 1, otherNames: 4}) {
			t.Errorf("after odd names: %v", got)
		}
		for i := range 1000 {
			u.Add(fmt.Append(nil, "x", i))
		}
		if got := u.Counts(); len(got) != maxUnsupported || got[otherNames] != 4+1000-(maxUnsupported-2) {
			t.Errorf("after a flood: %d names, and %d others", len(got), got[otherNames])
		}
		time.Sleep(keepUnsupported)
		u.Add([]byte("SAdd"))
		time.Sleep(time.Second)
		if got := u.Counts(); !maps.Equal(got, map[string]uint64{"SADD": 2}) {
			t.Errorf("after a day: %v", got)
		}
		sadd, all := strings.Count(log.String(), "command=SADD"), strings.Count(log.String(), "WARN")
		if sadd != 2 || all != maxUnsupported+1 {
			t.Errorf("got %d warnings, %d of them about SADD; want %d and 2", all, sadd, maxUnsupported+1)
		}
		if got := u.Total.Load(); got != 1006 {
			t.Errorf("Total = %d, want 1006", got)
		}
	})
}
