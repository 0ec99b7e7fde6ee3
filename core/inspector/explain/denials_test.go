package explain

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/test/kit/expect"
)

func TestALostHistoryIsNamedForADay(t *testing.T) {
	const started, killed = clock.Instant(time.Hour), clock.Instant(2 * time.Hour)
	d := departures{lost: []lostHistory{{Node: "app", Process: 1, At: killed}}}
	for after, want := range map[time.Duration]int{23 * time.Hour: 1, 25 * time.Hour: 0} {
		_, lost := d.report(started, killed.Add(after))
		expect.Equal(t, "lost histories after "+after.String(), len(lost), want)
	}
}
