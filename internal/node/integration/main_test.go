// Package integration tests the parts of a node, such as its inspector and its state files, on running nodes.
//
// Keep such tests out of a part that has internal tests. Go compiles a copy of the part for those, and would then have
// to compile the rest of the node again, against that copy.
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
