// Package traffic tests how many decisions stay local, and how long the others wait, under ordinary load, floods and
// overload.
package traffic

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
)

func TestMain(m *testing.M) {
	assertions.Enable()
	limittest.Main(m)
}
