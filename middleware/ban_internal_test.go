package middleware

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestTheDefaultsOfABan(t *testing.T) {
	defaults := Ban{After: 10, Base: time.Second, Max: 15 * time.Minute, Decay: 15 * time.Minute}
	expect.Equal(t, "the zero value", Ban{}.withDefaults(), defaults)
	expect.Equal(t, "Max of a long Base", Ban{Base: time.Hour}.withDefaults().Max, time.Hour)
}
