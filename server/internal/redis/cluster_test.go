package redis

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/ring"
)

func TestClusterSlotsLeadToTheOwners(t *testing.T) {
	inSpreadCluster(t, 3, Config{}, func(r *ports) {
		clients := map[string]*client{"10.0.0.1": r.dial(0), "10.0.0.2": r.dial(1), "10.0.0.3": r.dial(2)}
		slots, nodes := r.dial(0).do("CLUSTER SLOTS"), r.dial(1).do("CLUSTER NODES")
		var owners []*client
		for _, m := range regexp.MustCompile(`\[(\d+) (\d+) \[(\S+) 6379 (\w{40}) `).FindAllStringSubmatch(slots, -1) {
			first, last, host, id := m[1], m[2], m[3], m[4]
			if first != strconv.Itoa(len(owners)) {
				t.Fatalf("slot %s follows slot %d", first, len(owners)-1)
			}
			for end, _ := strconv.Atoi(last); len(owners) <= end; {
				owners = append(owners, clients[host])
			}
			clients[host].expect("CLUSTER MYID -> " + id)
			line := id + " " + host + ":6379@.* " + first + "-" + last
			if !regexp.MustCompile(line).MatchString(nodes) {
				t.Fatalf("CLUSTER NODES lacks %s", line)
			}
		}
		if len(owners) != ring.Slots {
			t.Fatalf("%d slots have an owner", len(owners))
		}
		began := time.Now()
		for i := range 200 {
			owners[ring.Slot(fmt.Sprint(i))].expect(fmt.Sprint("INCR ", i, " -> 1"))
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("commands went over the network for %v", took)
		}
	})
}

func TestAddressesThatClientsCanReach(t *testing.T) {
	for _, c := range []struct{ name, dialed, self, other, want string }{ // a member is "gossip address, Redis address"
		{"all interfaces", "10.0.0.1:1", "10.0.0.1:9, [::]:1", "10.0.0.2:9, 0.0.0.0:2", "10.0.0.1:1 10.0.0.2:2"},
		{"no port", "10.0.0.1:1", "10.0.0.1:9, 10.0.0.1:1", "10.0.0.2:9, ", "10.0.0.1:1"},
		{"sidecars", "127.0.0.1:1", "10.0.0.1:9, 127.0.0.1:1", "10.0.0.2:9, 127.0.0.1:1", "127.0.0.1:1"},
		{"one host", "127.0.0.1:1", "127.0.0.1:8, 127.0.0.1:1", "127.0.0.1:9, 127.0.0.1:2", "127.0.0.1:1 127.0.0.1:2"},
		{"one host from afar", "10.0.0.1:1", "127.0.0.1:8, [::]:1", "127.0.0.1:9, [::]:2", "10.0.0.1:1 10.0.0.1:2"},
		{"loopback from afar", "10.0.0.1:1", "10.0.0.1:8, [::]:1", "10.0.0.1:9, 127.0.0.1:2", "10.0.0.1:1"},
		{"forwarded", "10.0.0.1:6", "10.0.0.1:9, 127.0.0.1:1", "10.0.0.2:9, 127.0.0.1:2", "127.0.0.1:1 127.0.0.1:2"},
		{"names", "10.0.0.1:6", "10.0.0.1:9, a.example:1", "10.0.0.2:9, b.example:2", "a.example:1 b.example:2"},
		{"alone", "10.0.0.1:1", ", [::]:1", ", ", "10.0.0.1:1"},
	} {
		members := []inspect.MemberInfo{{Name: "a", Self: true}, {Name: "b", State: inspect.Alive}}
		members[0].Addr, members[0].Redis, _ = strings.Cut(c.self, ", ")
		members[1].Addr, members[1].Redis, _ = strings.Cut(c.other, ", ")
		var got []string
		for _, s := range reachable("a", c.dialed, members) {
			got = append(got, fmt.Sprint(s.host, ":", s.port))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}

func TestAStatelessNodeServesAllKeysButIsNoShard(t *testing.T) {
	inSpreadCluster(t, 4, Config{}, func(r *ports) {
		r.stop(3)
		r.next = jatah.Config{Servers: testnode.Addrs(3)} // it learns RedisCluster
		r.start(3)
		time.Sleep(5 * time.Second)
		r.dial(0).expect(withScripts("SCRIPT LOAD $incr -> $sha"))
		r.dial(3).expect(withScripts("EVALSHA $sha 1 k -> 1\nINCR k -> 2\nCL.THROTTLE t 5 1 60 -> [0 6 5 ..."))
		if got := r.dial(0).do("CLUSTER NODES"); strings.Contains(got, nodeID(r.server(3).node.Name())) {
			r.t.Errorf("got the nodes %s, want only stateful ones", got)
		}
		r.dial(0).expect("SCRIPT FLUSH -> OK")
		r.dial(3).expect(withScripts("EVALSHA $sha 1 k -> NOSCRIPT ..."))
	})
}

func TestASidecarFollowsTheHashSeed(t *testing.T) {
	old, next := []byte("the first secret"), []byte("the other secret")
	for name, spread := range modes {
		t.Run(name, func(t *testing.T) {
			cfg := jatah.Config{Secret: old, ExtraSecrets: [][]byte{next}, RedisCluster: spread}
			inClusterOf(t, 4, cfg, Config{}, func(r *ports) {
				r.stop(3)
				r.next.Servers, r.next.Secret, r.next.ExtraSecrets = testnode.Addrs(3), next, [][]byte{old}
				r.nodes.Net.Partition(testnode.Addrs(3), []string{testnode.Addr(4)})
				r.start(3) // it derives a seed from its first secret
				r.nodes.Net.Heal()
				time.Sleep(6 * time.Second)
				for _, key := range strings.Fields("a b c d e f") {
					r.dial(3).expect("INCR " + key + " -> 1\nCL.THROTTLE t" + key + " 5 1 60 -> [0 6 5 ...")
					r.dial(0).expect("INCR " + key + " -> 2\nCL.THROTTLE t" + key + " 5 1 60 6 -> [1 6 5 ...")
				}
			})
		})
	}
}
