package middleware

import (
	"fmt"
	"testing"
	"time"
)

func TestLongKeysTakeTheCapacityOfSeveralBans(t *testing.T) {
	all, p := newBanTable(maxBans), compiled(t, Ban{After: 3, Base: time.Second, Max: time.Minute, Forget: time.Minute})
	for i := range maxBans / 2 {
		all.deny(0, "rule", fmt.Sprintf("%01024d", i), 1, p)
	}
	if n := all.entries.Load(); n != maxBans*meanKeyBytes/1024 {
		t.Errorf("%d keys of 1 KiB are kept", n)
	}
}
