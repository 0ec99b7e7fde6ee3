package registry

import (
	"testing"

	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestALimitThatLacksItsParentHoldsUpNoOtherChange(t *testing.T) {
	orphan := &spec.Spec{Name: "orphan", Parent: "gone"}
	findNone := func(string) *spec.Spec { return nil }
	expect.Is(t, "checkChains", checkChains(&spec.Spec{Name: "api"}, []*spec.Spec{orphan}, findNone), nil)
}
