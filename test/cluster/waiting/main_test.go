// Package waiting tests Wait and queues whose callers are spread over several nodes.
package waiting

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
)

func TestMain(m *testing.M) {
	assertions.Enable()
	limittest.Main(m)
}
