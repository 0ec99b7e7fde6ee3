package keytable

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/budget"
)

func TestAScanMissesNoRecordWhileTheTableChanges(t *testing.T) {
	const n = 1000
	table := fill(New(budget.New(0, 0), 0), n)
	seen := map[string]bool{}
	var at Position
	for step, done := 0, false; !done; step++ {
		shown := 0
		done = table.Scan(&at, 10, func(_, key string) {
			seen[strings.Clone(key)] = true
			shown++
		})
		if shown > 10 {
			t.Fatalf("%d records in one step", shown)
		}
		if step == 60 { // The rebuild moves the other half to where the scan has been.
			table.Sweep(n/2-1, nil)
		}
		grown := user(n - 1 - step%100)
		grown.Data = make([]byte, 50)
		table.Put(grown, true)
	}
	for i := n / 2; i < n; i++ {
		if !seen[user(i).Key] {
			t.Fatalf("record %d was not shown", i)
		}
	}
}
