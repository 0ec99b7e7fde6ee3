package registry

import (
	"cmp"

	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/internal/spec"
)

// Local returns the definition from this node's file or code, even if another one is in use, or nil. The caller must
// not change it.
func (r *Registry) Local(name string) *spec.Spec {
	s := &r.sources
	return cmp.Or(s.Get(sources.Own, name), s.Get(sources.Instance, name), s.Get(sources.Default, name))
}
