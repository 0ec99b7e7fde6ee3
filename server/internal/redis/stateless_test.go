package redis

import (
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestAStatelessNodeServesAllKeys(t *testing.T) {
	inCluster(t, 4, Config{}, func(r *ports) {
		r.stop(3)
		r.next = jatah.Config{Servers: testnode.Addrs(3)}
		r.start(3)
		time.Sleep(5 * time.Second)
		r.dial(0).expect(withScripts("SCRIPT LOAD $incr -> $sha"))
		r.dial(3).expect(withScripts("EVALSHA $sha 1 k -> 1\nINCR k -> 2\nCL.THROTTLE t 5 1 60 -> [0 6 5 ..."))
		r.dial(0).expect("SCRIPT FLUSH -> OK")
		r.dial(3).expect(withScripts("EVALSHA $sha 1 k -> NOSCRIPT ..."))
	})
}

func TestASidecarFollowsTheHashSeed(t *testing.T) {
	old, next := []byte("the first secret"), []byte("the other secret")
	cfg := jatah.Config{Secret: old, ExtraSecrets: [][]byte{next}}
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
}
