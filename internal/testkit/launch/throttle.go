package launch

import (
	"cmp"
	"slices"

	"github.com/jatah-io/jatah/internal/lib/proc"
)

// madeUpLimit hides the machine's cgroups behind files that name a limit in both versions, and runs its arguments.
const madeUpLimit = `set -e
mount -t tmpfs made-up /sys/fs/cgroup
mkdir /sys/fs/cgroup/cpu
echo 200000 100000 >/sys/fs/cgroup/cpu.max
echo 200000 >/sys/fs/cgroup/cpu/cpu.cfs_quota_us
echo 100000 >/sys/fs/cgroup/cpu/cpu.cfs_period_us
exec "$0" "$@"`

// WithCPULimit returns a spec whose process finds a CPU limit with a period of 100 ms. The limit exists only in a mount
// namespace of that process, and nothing but [Throttle] enforces it. The process needs Linux and root.
func WithCPULimit(s proc.Spec) proc.Spec {
	s.Args = slices.Concat([]string{"--mount", "--propagation=private", "sh", "-c", madeUpLimit, s.Program}, s.Args)
	s.Name, s.Program = cmp.Or(s.Name, s.Program), "unshare"
	return s
}
