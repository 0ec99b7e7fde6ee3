package expect_test

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestSubstringsCountOnlyInTheirOrder(t *testing.T) {
	for list, want := range map[string]bool{
		"": true, "n2": true, "n2 ... 3s ... n1": true, "n1 ... n2": false, "n2 ... n2": false, "n2 ... 4s": false,
	} {
		if got := expect.InOrder("The clock of n2 is 3s behind that of n1.", list); got != want {
			t.Errorf("%q: %v, want %v", list, got, want)
		}
	}
}
