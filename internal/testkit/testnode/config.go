package testnode

import (
	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/spec"
)

// Config is jatah.Config with the limits of a file.
type Config struct {
	jatah.Config
	Limits []jatah.Limit
}

// ConfigOf converts the configuration that a server has read.
func ConfigOf(from core.Config) Config { return Config{Config: jatah.Config(from)} }

func (cfg Config) internal() core.Config { return core.Config(cfg.Config) }

// Specs converts limits to their internal type.
func Specs(limits []jatah.Limit) []spec.Spec {
	return convert.All(limits, func(l jatah.Limit) spec.Spec { return spec.Spec(l) })
}

// Limits is the reverse of [Specs].
func Limits(specs []spec.Spec) []jatah.Limit {
	return convert.All(specs, func(s spec.Spec) jatah.Limit { return jatah.Limit(s) })
}
