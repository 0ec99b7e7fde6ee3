package clustertest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// BenchmarkMemoryPerKey measures the memory of a key beyond its own 13 bytes: by the node's count, by the heap, and
// by the process. The numbers of the cluster are the sum of its three nodes.
//
//	go test -run '^$' -bench BenchmarkMemoryPerKey -benchtime 1x ./test/cluster
func BenchmarkMemoryPerKey(b *testing.B) {
	window := jatah.Limit{Name: "api", Algorithm: jatah.SlidingWindow, Rate: jatah.PerDay(100)}
	bucket := jatah.Limit{Name: "api", Rate: jatah.PerDay(100), Burst: 100}
	for _, c := range []struct {
		name  string
		nodes int
		limit jatah.Limit
		keys  []int
	}{
		{"alone", 0, bucket, []int{1_000_000, 10_000_000}},
		{"only-member", 1, bucket, []int{1_000_000, 10_000_000}},
		{"alone-sliding_window", 0, window, []int{1_000_000}},
		{"cluster", 3, bucket, []int{100_000, 1_000_000}},
	} {
		for _, n := range c.keys {
			b.Run(fmt.Sprint(c.name, "/", n), func(b *testing.B) {
				if testing.Short() && n > 100_000 {
					b.Skip("too many keys for a short run")
				}
				for b.Loop() {
					keyMemory(b, c.nodes, c.limit, n)
				}
			})
		}
	}
}

func keyMemory(b *testing.B, nodes int, limit jatah.Limit, n int) {
	b.Helper()
	heap, resident := memoryNow()
	var members []*jatah.Node
	var limiters []*jatah.Limiter
	net := simnet.New(1)
	for i := range max(nodes, 1) {
		cfg := jatah.Config{Node: fmt.Sprint("n", i), MaxKeys: 2 * n, ForwardTimeout: time.Second, Insecure: true}
		if nodes > 0 {
			cfg.SyncInterval, cfg.HandoffTimeout = memoryTick, 2*memoryTick
			cfg.Transport = testnode.Transport(b, net, testnode.Addr(i+1))
			cfg.Join = []string{testnode.Addr(1)}
		}
		node := testnode.Start(b, cfg)
		members = append(members, node)
		limiters = append(limiters, testnode.Limit(b, node, limit))
	}
	for i := range n {
		limiters[i%len(limiters)].Take(context.Background(), fmt.Sprintf("user:%08d", i), 50)
	}
	if nodes > 1 {
		time.Sleep(4 * memoryTick) // backups get their records
	}
	counted := int64(0)
	for _, m := range members {
		counted += m.Inspect().Stats().Memory.Used
	}
	heapAfter, residentAfter := memoryNow()
	per := func(v int64) float64 { return float64(v)/float64(n) - 13 }
	b.ReportMetric(per(counted), "counted-B/key")
	b.ReportMetric(per(heapAfter-heap), "heap-B/key")
	b.ReportMetric(per(residentAfter-resident), "resident-B/key")
	for _, m := range members {
		_ = m.Close()
	}
}

// memoryTick is so long that a busy machine is not taken for a paused one.
const memoryTick = 2 * time.Second

// BenchmarkFlood measures a request for a new key when the table of keys is full.
func BenchmarkFlood(b *testing.B) {
	keys := benchKeys(1 << 20)
	for _, clustered := range []bool{false, true} {
		for _, policy := range []string{"deny", "allow"} {
			name := "alone"
			cfg := jatah.Config{Node: "n1", MaxKeys: 1000, Overflow: jatah.Overflow(policy),
				HandoffTimeout: 100 * time.Millisecond}
			if clustered {
				name = "only-member"
				cfg.Transport = testnode.Transport(b, simnet.New(1), testnode.Addr(1))
			}
			b.Run(name+"/"+policy, func(b *testing.B) {
				node := testnode.Start(b, cfg)
				l := testnode.Limit(b, node, jatah.Limit{Name: "api", Rate: jatah.PerDay(10), Burst: 10})
				for _, k := range keys[:1000] {
					l.Take(context.Background(), k, 5)
				}
				i := 0
				for b.Loop() {
					l.Take(context.Background(), keys[1000+i%1_000_000], 1)
					i++
				}
			})
		}
	}
}

// memoryNow returns the live heap and the resident memory, in bytes. The second is 0 except on Linux.
func memoryNow() (heap, resident int64) {
	runtime.GC()
	debug.FreeOSMemory()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if statm, err := os.ReadFile("/proc/self/statm"); err == nil {
		if f := bytes.Fields(statm); len(f) > 1 {
			pages, _ := strconv.ParseInt(string(f[1]), 10, 64)
			resident = pages * int64(os.Getpagesize())
		}
	}
	return int64(m.HeapAlloc), resident
}

// A service may define a limit for each of its tenants.
func TestADefinitionIsSmall(t *testing.T) {
	const limits = 1000
	node := testnode.Start(t, jatah.Config{})
	before, _ := memoryNow()
	tenants := make([]jatah.Limit, limits)
	for i := range tenants {
		tenants[i] = jatah.Limit{Name: fmt.Sprint("tenant/", i), Rate: jatah.PerDay(100)}
	}
	setLimits(t, node, tenants...)
	for _, tenant := range tenants {
		l, _ := node.Lookup(tenant.Name)
		l.Take(t.Context(), "user", 1)
	}
	after, _ := memoryNow()
	each := (after - before) / limits
	if t.Logf("a limit with one key takes %d bytes", each); each > 3<<10 {
		t.Error("that is more than 3 KiB")
	}
}
