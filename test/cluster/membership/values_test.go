package membership

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

const idleCounters = 5000

// counterCall adds to the counters from first to last in one operation. The reply is their least and their greatest.
type counterCall struct{ First, Last, Add, Padding int32 }

// serveCounters lets a node carry out counterCalls. A counter is a number, followed by padding.
func serveCounters(n *jatah.Node) *jatah.Node {
	values := testnode.Internal(n).Engine().Values()
	var mu sync.Mutex
	values.Serve(func(request, reply []byte) ([]byte, bool) {
		mu.Lock()
		defer mu.Unlock()
		var call counterCall
		_, _ = binary.Decode(request, binary.BigEndian, &call)
		var r kv.Records
		values.Begin(&r)
		var counts []int64
		var changes []kv.Change
		for i := call.First; i <= call.Last; i++ {
			key := strconv.Itoa(int(i))
			record, _ := r.Read(0, key, nil)
			count, _ := binary.Varint(record.Data)
			count += int64(call.Add)
			counts = append(counts, count)
			if call.Add != 0 {
				record.Set(0, append(binary.AppendVarint(nil, count), make([]byte, call.Padding)...), 0, r.Now())
				changes = append(changes, kv.Change{Key: key, Record: record})
			}
		}
		return fmt.Append(reply, slices.Min(counts), slices.Max(counts)), r.Commit(changes)
	})
	return n
}

func (c counterCall) on(n *jatah.Node) (least, most int64, err error) {
	call := kv.Call{}
	call.Request, _ = binary.Append(nil, binary.BigEndian, c)
	testnode.Internal(n).Engine().Values().Start(&call)
	call.Wait()
	if call.Err != nil {
		return 0, 0, call.Err
	}
	_, err = fmt.Sscan(string(call.Reply), &least, &most)
	return least, most, err
}

// busyCounters is one operation on eight counters. No idle counter is among them.
var busyCounters = counterCall{First: -8, Last: -1, Add: 1}

// valueCluster has idle counters, which are all 1. One client adds to the busy counters, and one takes from a limit.
type valueCluster struct {
	*testnode.Cluster
	t       *testing.T
	via     atomic.Pointer[jatah.Node] // the node of the clients
	stop    atomic.Bool
	clients sync.WaitGroup

	added, failed int64 // calls
	longestCall   time.Duration
	deniedTakes   int
	longestTake   time.Duration
}

// startValueCluster starts the nodes one after the other, so n1 owns the values and n2 is their backup.
func startValueCluster(t *testing.T, nodes int, padding int32) *valueCluster {
	c := &valueCluster{Cluster: testnode.NewCluster(t, scale.FirstSeed()), t: t}
	confirmed := jatah.Limit{Name: "native", Rate: jatah.PerSecond(1e6), Mode: jatah.Strict, Fallback: jatah.FallbackWait}
	cfg := jatah.Config{Join: []string{testnode.Addr(1)}, Limits: []jatah.Limit{confirmed}, MaxMemory: 2 << 30}
	for i := 1; i <= nodes; i++ {
		cfg.Join = append(cfg.Join, testnode.Addr(min(i+1, nodes)))
		serveCounters(c.Start(i, cfg))
	}
	c.via.Store(c.Node(nodes))
	for i := int32(0); i < idleCounters; i += 1000 {
		if _, _, err := (counterCall{First: i, Last: i + 999, Add: 1, Padding: padding}).on(c.Node(1)); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(2 * time.Second)
	return c
}

func (c *valueCluster) startClients() {
	c.repeat(&c.longestCall, func(n *jatah.Node, _ int) {
		_, _, err := busyCounters.on(n)
		if err == nil {
			c.added++
			return
		}
		c.failed++
	})
	c.repeat(&c.longestTake, func(n *jatah.Node, i int) {
		limit, _ := n.Lookup("native")
		if d := limit.Take(c.t.Context(), strconv.Itoa(i), 1); !d.OK {
			c.deniedTakes++
		}
	})
}

// repeat calls f with pauses of 10 ms, and notes its longest time.
func (c *valueCluster) repeat(longest *time.Duration, f func(n *jatah.Node, i int)) {
	c.clients.Go(func() {
		for i := 0; !c.stop.Load(); i++ {
			began := time.Now()
			f(c.via.Load(), i)
			*longest = max(*longest, time.Since(began))
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// check stops the clients and compares all counters with what the clients know.
func (c *valueCluster) check() {
	c.t.Helper()
	time.Sleep(time.Second)
	c.stop.Store(true)
	c.clients.Wait()
	c.t.Logf("%d calls passed, %d failed, the longest took %v; %d takes were denied, the longest took %v",
		c.added, c.failed, c.longestCall, c.deniedTakes, c.longestTake)
	least, most, err := counterCall{First: busyCounters.First, Last: busyCounters.Last}.on(c.via.Load())
	expect.Is(c.t, "reading the busy counters", err, nil)
	expect.Equal(c.t, "range of the busy counters", []int64{least, most}, []int64{c.added, c.added})
	least, most, err = counterCall{Last: idleCounters - 1}.on(c.via.Load())
	expect.Is(c.t, "reading the idle counters", err, nil)
	expect.Equal(c.t, "range of the idle counters", []int64{least, most}, []int64{1, 1})
}

func (c *valueCluster) wantOwner(want string) {
	c.t.Helper()
	if got := testnode.Internal(c.via.Load()).Engine().Values().Owner(); got != want {
		c.t.Errorf("the values are at %v, want %s", got, want)
	}
}

func TestValuesMoveOnlyWhenTheirOwnerStops(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startValueCluster(t, 3, 0)
		c.startClients()
		for _, step := range []struct {
			restart, via int
			owner        string
		}{{1, 3, "n2"}, {3, 1, "n2"}, {2, 3, "n1"}} {
			c.via.Store(c.Node(step.via))
			time.Sleep(time.Second)
			_ = c.Node(step.restart).Close()
			c.wantOwner(step.owner)
			serveCounters(c.Restart(step.restart))
			time.Sleep(time.Second)
			c.wantOwner(step.owner)
		}
		c.check()
		expect.Equal(t, "failed calls", c.failed, 0)
		expect.Equal(t, "denied takes", c.deniedTakes, 0)
		expect.InRange(t, "the longest call", c.longestCall, 0, 100*time.Millisecond)
		info := testnode.Internal(c.Node(1)).Engine().Info()
		if info.Partitions != ring.DefaultPartitions || info.Owned > 120 {
			t.Errorf("the owner of the values reports %d of %d partitions", info.Owned, info.Partitions)
		}
	})
}

// Owner and backup leave together, so all values must travel while nobody may change them.
func TestCallsWaitForALongHandOff(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startValueCluster(t, 4, 2000)
		const delay = 20 * time.Millisecond
		c.SetConditions(simnet.Conditions{DelayMin: delay, DelayMax: delay})
		c.startClients()
		var leaving sync.WaitGroup
		leaving.Go(func() { _ = c.Node(1).Close() })
		leaving.Go(func() { _ = c.Node(2).Close() })
		leaving.Wait()
		c.check()
		c.wantOwner("n3")
		if c.failed > 0 || c.longestCall < 1500*time.Millisecond {
			t.Error("want a call that has waited for more than 1.5 s, and none that has failed")
		}
	})
}

func TestValuesOutliveAStopOfAll(t *testing.T) {
	scale.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := jatah.Config{StateDir: t.TempDir(), Expect: 3}
		cfg.Join = []string{testnode.Addr(1), testnode.Addr(2), testnode.Addr(3)}
		c := testnode.NewCluster(t, scale.FirstSeed())
		for round := range 3 {
			for i := 1; i <= 3; i++ {
				serveCounters(c.Open(i, cfg))
			}
			testnode.WaitReady(t, c.Nodes()...)
			for i := range int32(200) {
				got, _, err := counterCall{First: i, Last: i, Add: 1}.on(c.Node(2))
				if err != nil || got != int64(round+1) {
					t.Fatalf("counter %d is %d at start %d; %v", i, got, round+1, err)
				}
			}
			var stopping sync.WaitGroup
			for i := 1; i <= 3; i++ {
				stopping.Go(func() {
					_ = c.Node(i).Close()
					<-c.Crash(i)
				})
			}
			stopping.Wait()
			time.Sleep(time.Second)
		}
	})
}
