// Package integration tests the parts of a node, such as its inspector and its state files, on running nodes.
//
// Beside a part that also has internal tests, these would make Go compile the whole node once more for that part.
package integration

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
)

func TestMain(m *testing.M) {
	assertions.Enable()
	limittest.Main(m)
}
