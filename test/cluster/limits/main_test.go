// Package limits tests how limits, plans and overrides are defined and changed in a running cluster.
package limits

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
)

func TestMain(m *testing.M) {
	assertions.Enable()
	limittest.Main(m)
}
