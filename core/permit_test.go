package core

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestRenewalsKeepTheirPaceWhenTheLimitComesBackWithoutPermits(t *testing.T) {
	n, _ := begin(t, "", "n1")
	jobs, err := n.registry.Define(spec.Spec{Name: "jobs", Algorithm: spec.Concurrency, Max: 1})
	expect.Is(t, "Define", err, nil)
	held := &Permits{limiter: jobs}
	expect.Is(t, "Undefine", n.registry.Undefine("jobs"), nil)
	_, err = n.registry.Define(spec.Spec{Name: "jobs", Rate: bucket.Per(1, time.Second)})
	expect.Is(t, "Define with a rate", err, nil)
	expect.Equal(t, "the time to the next renewal", held.renewIn(), 20*time.Second)
}
