package invariant

import "testing"

func TestAssertionsAreOnlyForOurOwnTests(t *testing.T) {
	if !Enabled {
		t.Error("the assertions are off in this test")
	}
	const module = "github.com/jatah-io/jatah"
	for run, want := range map[[2]string]bool{
		{module + ".test", "-test.v"}:                     true,
		{module + "/hybrid.test", "-test.benchmem"}:       true,
		{module + "/hybrid.test", "-test.bench=."}:        false,
		{module + "/hybrid.test", "-test.fuzz=FuzzServe"}: false,
		{module + "/bench/compare.test", "-ordinary"}:     false,
		{module + "/cmd/jatah", "serve"}:                  false,
		{module + "-plugin.test", "-test.v"}:              false,
		{"example.com/shop.test", "-test.v"}:              false,
	} {
		if got := enabledIn(run[0], run[1:]); got != want {
			t.Errorf("%s: enabled is %v, want %v", run, got, want)
		}
	}
}
