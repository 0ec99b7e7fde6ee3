// Package diagnostics tests what a cluster reports about itself: the doctor, statistics, top keys and warnings.
package diagnostics

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
)

func TestMain(m *testing.M) {
	assertions.Enable()
	limittest.Main(m)
}
