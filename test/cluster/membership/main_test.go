// Package membership tests that usage survives while nodes start, join, leave, crash and lose contact.
package membership

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
)

func TestMain(m *testing.M) {
	assertions.Enable()
	limittest.Main(m)
}
