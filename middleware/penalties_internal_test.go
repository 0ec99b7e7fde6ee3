package middleware

import (
	"fmt"
	"testing"
	"time"
)

func TestLongKeysTakeTheRoomOfSeveralPenalties(t *testing.T) {
	all, p := newPenalties(0), compiled(t, Pause{After: 3, Base: time.Second, Max: time.Minute, Forget: time.Minute})
	for i := range DefaultPenalties / 2 {
		all.refuse(0, "rule", fmt.Sprintf("%01024d", i), 1, p)
	}
	if n := all.entries.Load(); n != DefaultPenalties*meanPenaltyKey/1024 {
		t.Errorf("%d keys of 1 KiB are kept", n)
	}
}
