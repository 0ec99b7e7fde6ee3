package compare

import (
	"testing"

	"github.com/jatah-io/jatah/bench/compare/local"
)

// BenchmarkTake compares a node alone with other libraries.
func BenchmarkTake(b *testing.B) { local.Takes(b, local.Peers()...) }
