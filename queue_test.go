package jatah_test

import (
	"errors"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

func oneEachSecond() jatah.Limit {
	return jatah.Limit{Name: "out", Algorithm: jatah.LeakyBucket, Rate: jatah.PerSecond(1), Queue: 9}
}

func TestAWaitForAPlaceEndsWithItsLimit(t *testing.T) {
	for name, end := range map[string]func(*jatah.Node){
		"closed":  func(n *jatah.Node) { n.Close() },
		"removed": func(n *jatah.Node) { n.RemoveLimit("out") },
	} {
		limit := oneEachSecond()
		limit.Plans = map[string]jatah.Plan{"pro": {Rate: jatah.PerSecond(2)}}
		for _, planName := range []string{"", "pro"} {
			alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
				began := time.Now()
				time.AfterFunc(ms(300), func() { end(n) })
				d, err := plan(t, l, planName).Wait(t.Context(), "k", 5)
				if d.OK || !errors.Is(err, jatah.ErrClosed) || time.Since(began) != ms(300) {
					t.Errorf("%s, plan %q: %v after %v", name, planName, err, time.Since(began))
				}
			})
		}
	}
}

func TestAClosedNodeDefinesNothing(t *testing.T) {
	inAlone(t, func(n *jatah.Node) {
		n.Close()
		if _, err := n.Limit(oneEachSecond()); !errors.Is(err, jatah.ErrClosed) || len(n.Limits()) > 0 {
			t.Errorf("%v; the limits are %v", err, n.Limits())
		}
	})
}
