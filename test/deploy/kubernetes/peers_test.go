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
	verdict := n.loadPeers(1)
	scale := func(replicas int) {
		n.run(fmt.Sprint(`kubectl scale deployment/hello --replicas `, replicas))
		n.awaitPeers(replicas)
	}
	update := func(replicas int) {
		n.run(`kubectl rollout restart deployment/hello`)
		n.awaitPeers(replicas)
	}
	n.operate(verdict, []step{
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
	verdict := n.loadPeers(3)
	n.operate(verdict, []step{{"install", func() { n.awaitPeers(3) }}})
	// The doctor adds notes about fallback: wait and about the single machine, which both belong to the test.
	n.await(`jatah doctor --addr `+n.forward("deployment/hello", "9090"), `(?s)3 of 3 nodes answered.*\nno problems`)
}

// loadPeers applies peers.yaml with the limit that the load counts, and starts the load as soon as a pod answers.
func (n *namespace) loadPeers(replicas int) (verdict func() string) {
	n.t.Helper()
	n.run(`kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=baseline --overwrite
		kubectl run load --image pause:1
		kubectl wait pod/load --for condition=Ready --timeout $TIMEOUT
		kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted --overwrite`)
	n.run(fmt.Sprintf(`sed -e 's|rate: 100/min|rate: 10/day, fallback: wait|' -e 's|replicas: 3|replicas: %d|' \
		%s deploy/kubernetes/peers.yaml | kubectl apply --filename -`, replicas, oneProxy))
	_, verdict = n.start(`kubectl exec -i load -- /probe load http://hello/`)
	return verdict
}

// awaitPeers waits until the Deployment is rolled out, and its old pods are gone. No container may have crashed.
func (n *namespace) awaitPeers(replicas int) {
	n.t.Helper()
	n.run(`kubectl rollout status deployment/hello --timeout $TIMEOUT`)
	n.await(`kubectl get pods --selector app.kubernetes.io/name=hello --output name | wc -l`,
		fmt.Sprintf("^%d$", replicas))
	n.expectNoRestarts()
}
