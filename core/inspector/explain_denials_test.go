package inspector

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestALostHistoryIsNamedForADay(t *testing.T) {
	const started, killed = clock.Instant(time.Hour), clock.Instant(2 * time.Hour)
	d := departures{lost: []lostHistory{{Node: "app", Process: 1, At: killed}}}
	for after, want := range map[time.Duration]int{23 * time.Hour: 1, 25 * time.Hour: 0} {
		_, lost := d.report(started, killed.Add(after))
		expect.Equal(t, "lost histories after "+after.String(), len(lost), want)
	}
}

func TestALateViewIsIgnored(t *testing.T) {
	in := New(standalone(t))
	n2 := cluster.Member{Name: "n2", Incarnation: 1 << 60}
	in.SetView(&cluster.View{Seq: 2, Self: "n1", Members: []cluster.Member{n2}}, time.Now())
	events := len(in.Events(0))
	in.SetView(&cluster.View{Seq: 1, Self: "n1", Lost: []cluster.Lost{{Name: "n3", Left: true}}}, time.Now())
	expect.Equal(t, "events", len(in.Events(0)), events)
	expect.Equal(t, "lost histories", len(in.departures.lost), 0)
	expect.Equal(t, "scaled down", in.scaledDown.Load(), false)
}

func TestTheLastDenialMayBeOfADryRun(t *testing.T) {
	k := probe{denied: hybrid.Denials{Last: 1, Cost: 1}, dryDenied: hybrid.Denials{Last: 2, Cost: 5}}
	expect.Equal(t, "cost", k.lastDenials().Cost, 5)
}
