package middleware

import (
	"fmt"
	"testing"
	"time"
)

func TestLongKeysTakeTheRoomOfSeveralBans(t *testing.T) {
	all, p := newBanTable(0), compiled(t, Ban{After: 3, Base: time.Second, Max: time.Minute, Forget: time.Minute})
	for i := range DefaultBans / 2 {
		all.deny(0, "rule", fmt.Sprintf("%01024d", i), 1, p)
	}
	if n := all.entries.Load(); n != DefaultBans*meanBanKey/1024 {
		t.Errorf("%d keys of 1 KiB are kept", n)
	}
}
