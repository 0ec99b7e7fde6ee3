package ring

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func mustNew(t testing.TB, cfg Config, members ...string) *Ring {
	t.Helper()
	r, err := New(cfg, members)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// owners returns the owner of every partition.
func owners(t testing.TB, r *Ring) []string {
	t.Helper()
	table := make([]string, r.cfg.Partitions)
	for p := range table {
		owner, ok := r.Owner(p)
		if ok != (len(r.Members()) > 0) {
			t.Fatalf("partition %d of a ring of %d members has an owner: %v", p, len(r.Members()), ok)
		}
		table[p] = owner
	}
	return table
}

// check verifies the invariants of a ring: all owners are members, and the load is within its bound.
func check(t testing.TB, r *Ring) {
	t.Helper()
	loads := make(map[string]int)
	for p, owner := range owners(t, r) {
		if len(r.Members()) > 0 && !slices.Contains(r.Members(), owner) {
			t.Fatalf("partition %d belongs to %q, which is no member", p, owner)
		}
		loads[owner]++
	}
	if len(r.Members()) == 0 {
		return
	}
	cfg := r.cfg
	bound := math.Ceil(float64(cfg.Partitions) / float64(len(r.Members())) * Load)
	for member, load := range loads {
		if float64(load) > bound {
			t.Fatalf("%s of %d members has %d of %d partitions, want at most %v",
				member, len(r.Members()), load, cfg.Partitions, bound)
		}
	}
}

func names(prefix string, n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprint(prefix, i+1)
	}
	return list
}

// random makes a generator and prints its seed.
func random(t testing.TB) *rand.Rand {
	seed := scale.FirstSeed()
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

// randomRing draws a configuration and members, with names that are prefixes of each other.
func randomRing(r *rand.Rand) (Config, []string) {
	cfg := Config{Partitions: 1 + r.IntN(60), Seed: r.Uint64()}
	prefix := []string{"node", "n", "10.0.0.", "1", "ü"}[r.IntN(5)]
	members := make([]string, r.IntN(40))
	for i := range members {
		members[i] = fmt.Sprint(prefix, r.IntN(120))
	}
	return cfg, members
}

func TestAnyNumberOfMembersAndPartitions(t *testing.T) {
	scale.SkipUnderRace(t)
	for _, c := range []struct{ partitions, members int }{
		{1, 1}, {1, 16}, {7, 16}, {7, 7}, {7, 8}, {3, 200}, {DefaultPartitions, 1}, {DefaultPartitions, 16},
	} {
		r := mustNew(t, Config{Partitions: c.partitions}, names("n", c.members)...)
		check(t, r)
		for p := range c.partitions {
			owner, _ := r.Owner(p)
			backup, ok := r.Backup(p)
			if want := c.members > 1; ok != want || slices.Contains(r.Members(), backup) != want {
				t.Errorf("%+v: Backup(%d) = %q, %v, want a member: %v", c, p, backup, ok, want)
			} else if backup == owner {
				t.Errorf("%+v: the backup of partition %d is its owner %q", c, p, owner)
			}
		}
	}
}

func TestPartitionsWithoutAnOwner(t *testing.T) {
	unowned := func(r *Ring, p int) {
		t.Helper()
		expect.Equal(t, fmt.Sprint("owner of ", p), fmt.Sprintln(r.Owner(p)), " false\n")
		expect.Equal(t, fmt.Sprint("backup of ", p), fmt.Sprintln(r.Backup(p)), " false\n")
	}
	for _, r := range []*Ring{mustNew(t, Config{}), mustNew(t, Config{}, []string{}...), new(Ring)} {
		unowned(r, 0)
		if len(r.Members()) != 0 || slices.Contains(r.Members(), "") {
			t.Errorf("an empty ring has the members %q", r.Members())
		}
	}
	for _, p := range []int{-1, 7, math.MaxInt, math.MinInt} {
		unowned(mustNew(t, Config{Partitions: 7}, "a", "b"), p)
	}
}

func TestInvalidConfigIsAnError(t *testing.T) {
	for _, c := range []struct {
		cfg  Config
		want error
	}{
		{Config{Partitions: -1}, errPartitions},
		{Config{Partitions: 1<<20 + 1}, errPartitions},
		{Config{}, nil},
		{Config{Partitions: 1}, nil},
	} {
		if err := c.cfg.Validate(); !errors.Is(err, c.want) {
			t.Errorf("Validate of %+v: %v, want %v", c.cfg, err, c.want)
		}
		r, err := New(c.cfg, []string{"a", "b", "c"})
		if !errors.Is(err, c.want) || (r == nil) != (c.want != nil) {
			t.Errorf("New of %+v: %v, want %v", c.cfg, err, c.want)
		}
		if err != nil && !strings.HasPrefix(err.Error(), "ring: ") {
			t.Errorf("the message %q does not name the package", err)
		}
	}
	if _, err := New(Config{}, []string{"a", ""}); !errors.Is(err, errMember) {
		t.Errorf("a member without a name: %v, want ErrMember", err)
	}
}

func TestOrderAndDuplicatesDoNotMatter(t *testing.T) {
	scale.SkipUnderRace(t)
	rnd := random(t)
	for range scale.Pick(30, 80) {
		cfg, members := randomRing(rnd)
		r := mustNew(t, cfg, members...)
		check(t, r)
		shuffled := append(slices.Clone(members), members[:len(members)/2]...)
		rnd.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		given := slices.Clone(shuffled)
		other := mustNew(t, cfg, shuffled...)
		if !slices.Equal(shuffled, given) {
			t.Fatal("New changed the caller's slice")
		}
		if !slices.Equal(owners(t, r), owners(t, other)) {
			t.Fatalf("%+v: %q and %q give different tables", cfg, members, shuffled)
		}
		distinct := slices.Compact(slices.Sorted(slices.Values(members)))
		expect.Equal(t, "members", r.Members(), distinct)
		expect.Equal(t, "members of the shuffled ring", other.Members(), distinct)
	}
}

func TestBackupIsTheOwnerOnceTheOwnerLeft(t *testing.T) {
	scale.SkipUnderRace(t)
	rnd := random(t)
	for range scale.Pick(6, 25) {
		cfg, members := randomRing(rnd)
		r := mustNew(t, cfg, members...)
		for _, gone := range r.Members() {
			rest := mustNew(t, cfg, slices.DeleteFunc(r.Members(), func(m string) bool { return m == gone })...)
			for p := range r.cfg.Partitions {
				if owner, _ := r.Owner(p); owner != gone {
					continue
				}
				want, wantOK := rest.Owner(p)
				if backup, ok := r.Backup(p); backup != want || ok != wantOK {
					t.Fatalf("%+v %q: the backup of partition %d of %s is %q, %v, but its next owner %q, %v",
						cfg, members, p, gone, backup, ok, want, wantOK)
				}
			}
		}
	}
}

// TestTheTableIsFixed pins one small table, found by another implementation of the algorithm. Nodes
// of different versions must agree on it: if this test fails, the change breaks rolling upgrades.
func TestTheTableIsFixed(t *testing.T) {
	r := mustNew(t, Config{Partitions: 13, Seed: 42}, "node1", "node11", "node2")
	got := strings.Join(owners(t, r), " ")
	const want = "node2 node11 node11 node1 node11 node1 node1 node1 node2 node2 node1 node2 node2"
	if got != want {
		t.Errorf("owners are\n%s, want\n%s", got, want)
	}
}

// TestAddingAMemberMovesFewPartitions measures how many partitions a join moves, relative to the new member's fair
// share. The names come from fixed seeds, so the result is deterministic.
func TestAddingAMemberMovesFewPartitions(t *testing.T) {
	scale.SkipUnderRace(t)
	for _, c := range []struct {
		members     int
		sets        uint64
		mean, worst float64 // the bounds that doc.go states
	}{{1, 60, 1.25, 2.2}, {3, 60, 1.25, 2.2}, {7, 60, 1.25, 2.2}, {20, 60, 1.25, 2.2},
		{30, 20, 2, 3.4}, {50, 20, 2, 3.4}, {100, 20, 2, 3.4}}[:scale.Pick(3, 7)] {
		var sum, worst float64
		for seed := range c.sets {
			r := rand.New(rand.NewPCG(seed, 1))
			var members []string
			for i := range c.members + 1 {
				members = append(members, fmt.Sprintf("node%d-%d", i, r.IntN(1000)))
			}
			before := owners(t, mustNew(t, Config{}, members[:c.members]...))
			after := owners(t, mustNew(t, Config{}, members...))
			moved := 0
			for p := range before {
				if before[p] != after[p] {
					moved++
				}
			}
			part := float64(moved) / (DefaultPartitions / float64(c.members+1))
			sum += part
			worst = max(worst, part)
		}
		mean := sum / float64(c.sets)
		t.Logf("%3d members and one: mean %.2f, worst %.2f", c.members, mean, worst)
		if mean > c.mean || worst > c.worst {
			t.Errorf("%d members and one: moved %.2f fair parts on average and %.2f at worst, want at most %v and %v",
				c.members, mean, worst, c.mean, c.worst)
		}
	}
}

func TestARingHasManyReaders(t *testing.T) {
	rings := make([]*Ring, 8)
	backups := make([][]string, len(rings)) // from identical rings, so that the shared ones compute theirs concurrently
	for i := range rings {
		rings[i] = mustNew(t, Config{}, names("n", i+2)...)
		twin := mustNew(t, Config{}, names("n", i+2)...)
		for p := range twin.cfg.Partitions {
			backup, _ := twin.Backup(p)
			backups[i] = append(backups[i], backup)
		}
	}
	var all sync.WaitGroup
	for reader := range 4 {
		all.Go(func() {
			for round := range 2000 {
				r := rings[round%len(rings)]
				p := (round*7 + reader) % r.cfg.Partitions
				if backup, ok := r.Backup(p); !ok || backup != backups[len(r.Members())-2][p] {
					t.Errorf("backup of partition %d among %d is %q, want %q", p, len(r.Members()), backup,
						backups[len(r.Members())-2][p])
					return
				}
				r.Members()[0] = "changed by a reader"
			}
		})
	}
	all.Wait()
	for _, r := range rings {
		check(t, r)
	}
}

// placeAll builds a ring and computes all its backups.
func placeAll(t testing.TB, members []string) {
	r := mustNew(t, Config{}, members...)
	for p := range r.cfg.Partitions {
		r.Backup(p)
	}
}

// A node renews no lease while it places the partitions. A circle for each owner would allocate over 100 MB.
func TestAllBackupsShareOneCircle(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	members := names("node", 300)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	placeAll(t, members)
	runtime.ReadMemStats(&after)
	expect.InRange(t, "allocated bytes", after.TotalAlloc-before.TotalAlloc, 0, 32<<20)
}
