package server

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/inspect"
)

// findings tells the doctor why the node does not run with what its files say.
func (r *reloader) findings() (all []inspect.Finding) {
	name := r.node.Name()
	if r.rejected.Load() { // the role read sees findings, and the error may quote a file that has secrets
		all = append(all, inspect.Finding{Check: "reload",
			Problem: fmt.Sprintf("%s rejected its changed configuration, and still runs with the previous one.", name),
			Advice:  "Fix the files before the node restarts. Its log and `jatah check` show the errors."})
	}
	if r.starved.Load() {
		all = append(all, inspect.Finding{Check: "reload",
			Problem: fmt.Sprintf("%s cannot read its configuration now, so it misses changes.", name),
			Advice:  "The node's log says which resource it lacks."})
	}
	if settings := r.needRestart.Load(); settings != nil && len(*settings) > 0 {
		all = append(all, inspect.Finding{Check: "reload",
			Problem: fmt.Sprintf("%s has not applied the changes of %s.", name, strings.Join(*settings, ", ")),
			Advice:  "Restart the node."})
	}
	return all
}

// findings tells the doctor which certificates of a node have expired, or will soon. c may be nil.
func (c *certificates) findings(node string, now time.Time) (all []inspect.Finding) {
	if c == nil {
		return nil
	}
	expiries := c.expiries()
	for _, what := range slices.Sorted(maps.Keys(expiries)) {
		if until := expiries[what]; until.Sub(now) < soon {
			all = append(all, inspect.Finding{Check: "tls", Note: until.After(now),
				Problem: fmt.Sprintf("The %s certificate of %s is valid only until %s.", what, node,
					until.UTC().Format(time.RFC3339)),
				Advice: "Replace the file, and the node reloads it."})
		}
	}
	return all
}
