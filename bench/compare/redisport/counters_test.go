package redisport

import (
	"testing"
	"time"
)

func TestOnlyTheCrashExplainsALoss(t *testing.T) {
	at := func(ms int64) interval { return interval{time.UnixMilli(ms), time.UnixMilli(ms + 1)} }
	c := counter{checked: 1, answered: []interval{at(100), at(950), at(2000)}}
	for value := range 7 {
		if _, _, err := c.compare(value, interval{}); (err == nil) != (value == 4) {
			t.Errorf("%d without a crash: %v", value, err)
		}
		if _, _, err := c.compare(value, at(1000)); (err == nil) != (value == 3 || value == 4) {
			t.Errorf("%d after a crash: %v", value, err)
		}
	}
}
