package registry

import (
	"time"

	"github.com/jatah-io/jatah/internal/spec"
)

// checkCountsKept rejects a quota of more than a day if the program has not said where its counts are kept. Each stop
// of all nodes would renew that quota in silence, and with one replica that is each deployment.
//
// Only the program's own definitions are checked, because its author can add the missing line. What an operator or
// another node has defined must never keep a node from starting.
func (r *Registry) checkCountsKept(l *spec.Spec) error {
	if !r.parts.StateDirUnset || l.LongestPeriod() <= 24*time.Hour {
		return nil
	}
	return spec.Errorf(l.Name, "it counts over more than a day, but this node saves nothing, so a stop of all nodes "+
		"would renew every key's quota; set Config.StateDir (JATAH_STATE_DIR) to a directory that survives a restart, "+
		"or write `StateDir: \"none\"` if you restore the usage yourself or accept the loss")
}
