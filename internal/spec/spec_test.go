package spec_test

import (
	"testing"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/spec"
)

// Rules travel as text, and an owner drops a whole packet if it cannot read one rule.
func FuzzMeterOfADefinition(f *testing.F) {
	f.Add("100/min,burst=20")
	f.Add("10/s+1000/h,algorithm=sliding_log,max_log=50")
	f.Add("5/d,algorithm=fixed_window,calendar=day,timezone=Europe/Berlin")
	f.Add("10/s,algorithm=leaky_bucket,max_wait=2s")
	f.Add("algorithm=concurrency,max=3,ttl=5s")
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := spec.Parse(text)
		if err != nil {
			return
		}
		c, _ := spec.Compile(parsed)
		if _, err := bucket.Parse(c.Meter.String()); err != nil {
			t.Errorf("the rule of %q cannot be read back: %v", text, err)
		}
	})
}
