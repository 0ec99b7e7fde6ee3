package inspector

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestDurationsAreRoundedUp(t *testing.T) {
	for d, want := range map[time.Duration]string{
		249500 * time.Microsecond: "250ms", 1500 * time.Millisecond: "2s", 2*time.Hour + 241*time.Second: "2h 5min",
	} {
		expect.Equal(t, d.String(), durationText(d), want)
	}
}

func TestAPrefixIsToldFromAKey(t *testing.T) {
	expect.Equal(t, "key", targetText(&spec.Override{Key: "ada"}), `"ada"`)
	expect.Equal(t, "prefix", targetText(&spec.Override{Prefix: "ada"}), `the prefix "ada"`)
}

func TestTheOverrideOfANetworkConcernsItsAddresses(t *testing.T) {
	s := search{query: inspect.ExplainQuery{Key: "10.0.0.1"}}
	expect.Equal(t, "its network", s.isInScope(&spec.Override{Key: "10.0.0.0/8"}), true)
	expect.Equal(t, "another network", s.isInScope(&spec.Override{Key: "192.0.2.0/24"}), false)
}
