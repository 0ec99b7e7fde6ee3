//go:build system

package kubernetes

import (
	"fmt"
	"testing"
)

// TestEqualPeers grows peers.yaml from one replica, updates it and shrinks it again, all under load. The pods hold the
// only copies of the counters, and none of the first pods is left at the end.
func TestEqualPeers(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	load := n.loadPeers(1)
	scale := func(replicas int) {
		n.run(fmt.Sprint(`kubectl scale deployment/hello --replicas `, replicas))
		n.awaitPeers(replicas)
	}
	update := func(replicas int) {
		n.run(`kubectl rollout restart deployment/hello`)
		n.awaitPeers(replicas)
	}
	n.operate(load, []step{
		// DNS still remembers that the name of the peers did not exist when the first pod asked for it.
		{"scale from one to three", func() { scale(3) }},
		{"update three", func() { update(3) }},
		{"scale from three to one", func() { scale(1) }}, // Two pods leave at once.
		{"update one", func() { update(1) }},
	})
}

// Three new pods get requests as soon as the first is ready, so they must not begin as separate clusters.
func TestEqualPeersStartTogether(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	load := n.loadPeers(3)
	n.operate(load, []step{{"install", func() { n.awaitPeers(3) }}})
	// The doctor adds notes about fallback: wait and about the single machine, which both belong to the test.
	n.await(`jatah doctor --addr `+n.forward("deployment/hello", "9090"), `(?s)3 of 3 nodes answered.*\nno problems`)
}

// TestMinimalPeers takes peers-minimal.yaml through an update and both ways of scaling, under load.
func TestMinimalPeers(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	load := n.loadAsInTheGuide("peers-minimal.yaml", "daily:1")
	n.operate(load, []step{
		{"install", func() { n.awaitPeers(2) }},
		{"update two", n.changePeers(`kubectl rollout restart deployment/hello`, 2)},
		{"scale from two to four", n.changePeers(`kubectl scale deployment/hello --replicas 4`, 4)},
		// From four replicas on, the default strategy stops a pod before its replacement is ready.
		{"update four", n.changePeers(`kubectl rollout restart deployment/hello`, 4)},
		{"scale from four to one", n.changePeers(`kubectl scale deployment/hello --replicas 1`, 1)},
	})
}

// TestMinimalPeersScaleToEight grows peers-minimal.yaml until most pods stand by, and shrinks it again, under load.
func TestMinimalPeersScaleToEight(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	load := n.loadAsInTheGuide("peers-minimal.yaml", "daily:1")
	n.operate(load, []step{
		{"install", func() { n.awaitPeers(2) }},
		{"scale from two to eight", n.changePeers(`kubectl scale deployment/hello --replicas 8`, 8)},
		{"five stand by", func() {
			// The admin port of this manifest is on loopback, and has no tokens.
			cluster := `env -u JATAH_TOKEN jatah cluster --addr ` + n.forward("deployment/hello", "9090")
			n.await(cluster+` | grep -c standby`, "^5$")
			n.await(cluster+` --json | grep -o '"zone":' | wc -l`, "^8$")
		}},
		// Six pods leave at once, and all three owners may be among them.
		{"scale from eight to two", n.changePeers(`kubectl scale deployment/hello --replicas 2`, 2)},
	})
}

// TestBudgetPeers checks that peers-budget.yaml keeps a quota of 30 days through an update and a stop of all pods.
func TestBudgetPeers(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	load := n.loadAsInTheGuide("peers-budget.yaml", "monthly:1")
	n.operate(load, []step{
		{"install", func() { n.awaitPods("statefulset/hello", 3) }},
		{"update", func() {
			n.run(`kubectl rollout restart statefulset/hello`)
			n.awaitPods("statefulset/hello", 3)
		}},
		{"stop all and start again", func() {
			load("pause")
			n.run(`kubectl scale statefulset/hello --replicas 0`)
			n.awaitPods("statefulset/hello", 0)
			n.run(`kubectl scale statefulset/hello --replicas 3`)
			load("resume")
			n.awaitPods("statefulset/hello", 3)
		}},
	})
}

// runLoadPod starts the pod of the load, which has no security context.
const runLoadPod = `kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=baseline --overwrite
	kubectl run load --image pause:1
	kubectl wait pod/load --for condition=Ready --timeout $TIMEOUT`

// loadPeers applies peers.yaml with the limit that the load counts, and starts the load as soon as a pod answers.
func (n *namespace) loadPeers(replicas int) (load func(string) string) {
	n.t.Helper()
	n.run(runLoadPod)
	n.run(`kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted --overwrite`)
	n.run(fmt.Sprintf(`sed -e 's|rate: 100/min|rate: 10/day, fallback: wait|' -e 's|replicas: 3|replicas: %d|' \
		%s deploy/kubernetes/peers.yaml | kubectl apply --filename -`, replicas, oneProxy))
	_, load = n.start(`kubectl exec -i load -- /probe load http://hello/`)
	return load
}

// loadAsInTheGuide is like loadPeers for a short manifest, of which it changes only the image and the proxies.
func (n *namespace) loadAsInTheGuide(manifest, image string) (load func(string) string) {
	n.t.Helper()
	n.run(runLoadPod)
	n.run(fmt.Sprintf(`sed -e 's|image: hello:1|image: %s|' %s deploy/kubernetes/%s | kubectl apply --filename -
		kubectl expose service hello-seed --name hello --port 80 --target-port 8090`, image, oneProxy, manifest))
	_, load = n.start(`kubectl exec -i load -- /probe load http://hello/`)
	return load
}

// changePeers returns a step that runs a command, and waits until so many peers run.
func (n *namespace) changePeers(command string, replicas int) func() {
	return func() {
		n.run(command)
		n.awaitPeers(replicas)
	}
}

func (n *namespace) awaitPeers(replicas int) {
	n.t.Helper()
	n.awaitPods("deployment/hello", replicas)
}

// awaitPods waits until a workload is rolled out, and its old pods are gone. No container may have crashed.
func (n *namespace) awaitPods(workload string, replicas int) {
	n.t.Helper()
	n.run(`kubectl rollout status --timeout $TIMEOUT ` + workload)
	n.await(`kubectl get pods --selector app.kubernetes.io/name=hello --output name | wc -l`,
		fmt.Sprintf("^%d$", replicas))
	n.expectNoRestarts()
}
