//go:build system

package kubernetes

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

const (
	helmFlags = ` --wait --timeout $TIMEOUT`
	upgrade   = `helm upgrade jatah $CHART --values test/deploy/kubernetes/values.yaml` + helmFlags
	rollback  = `helm rollback jatah` + helmFlags

	// oneProxy lets sed fill in the proxies of a manifest. The load names its visitors as a proxy would.
	oneProxy = `-e '/TRUSTED_PROXIES/s|""|"1"|'`
)

// TestOperations takes a release through its life, with three kinds of callers under load: an application that embeds
// an instance, one with a sidecar, and a client of the Service. After each step, no request may have failed, and
// each key must have got exactly its quota.
func TestOperations(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	n.run(upgrade + ` --install`)
	n.followNotes()

	n.run(`sed ` + oneProxy + ` deploy/kubernetes/embed.yaml | kubectl apply --filename -`)
	n.awaitMembers(3, 3, "statefulset/jatah", "deployment/hello")
	// The security context of the sidecar's application is up to the user.
	n.run(`kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=baseline --overwrite
		kubectl apply --filename deploy/kubernetes/sidecar.yaml
		kubectl expose deployment shop --port 8000
		kubectl run load --image pause:1 --env JATAH_TOKEN=$JATAH_TOKEN
		kubectl wait pod/load --for condition=Ready --timeout $TIMEOUT`)
	n.awaitMembers(3, 6, everything...)
	n.await(inPod("jatah-0", "doctor"), "no problems found")
	_, load := n.start(`kubectl exec -i load -- /probe load \
		http://hello/ http://shop:8000/v1/take http://jatah:8080/v1/take`)

	n.operate(load, []step{
		{"install", func() {}},
		{"rotate the secret", n.rotateSecret},
		{"restart", func() {
			n.run(`kubectl rollout restart ` + strings.Join(everything, " "))
			n.awaitMembers(3, 6, everything...)
		}},
		{"scale up", func() {
			n.run(`kubectl scale deployment/hello --replicas 5; ` + upgrade + ` --set replicas=5`)
			n.awaitMembers(5, 8, everything...)
		}},
		{"scale down", func() {
			n.run(`kubectl scale deployment/hello --replicas 2; ` + upgrade)
			n.awaitMembers(3, 5, everything...)
		}},
		{"upgrade", func() {
			n.run(upgrade + ` --set image.tag=next` + withRate("150/min"))
			n.awaitMembers(3, 5, everything...)
			n.awaitRelease("jatah:next", "150/min")
		}},
		{"roll back", func() {
			n.run(rollback)
			n.awaitMembers(3, 5, everything...)
			n.awaitRelease(`jatah:\d[\w.-]*`, "100/min")
		}},
		{"take back a typo", n.takeBackATypo},
	})
}

type step struct {
	name string
	do   func()
}

// operate takes the steps in order, and ends the test at the first one after which the load has a complaint.
func (n *namespace) operate(load func(string) string, steps []step) {
	n.t.Helper()
	for _, step := range steps {
		began := time.Now()
		n.t.Log(step.name, "at", began.Format(time.TimeOnly))
		step.do()
		result := load("verdict")
		n.t.Logf("  after %v, %s", time.Since(began).Round(time.Second), result)
		if !strings.HasPrefix(result, "ok") {
			n.t.FailNow()
		}
	}
}

var (
	everything = []string{"statefulset/jatah", "deployment/hello", "deployment/shop"}
	nodes      = []string{"jatah-0", "jatah-1", "jatah-2"}
)

// withRate returns the flag of Helm that changes the limit "web".
func withRate(rate string) string { return ` --set 'config.limits[0].rate=` + rate + `'` }

// inPod returns a script that runs the jatah command in a pod.
func inPod(pod, args string) string {
	return `echo "$JATAH_TOKEN" | kubectl exec -i ` + pod + ` -- /jatah ` + args + ` --token-file /dev/stdin`
}

// followNotes runs the commands of the release's notes as they are printed.
func (n *namespace) followNotes() {
	n.t.Helper()
	notes := n.run(`helm get notes jatah`)
	commands := regexp.MustCompile(`(?m)^  .*kubectl .*$`).FindAllString(notes, -1)
	if len(commands) != 2 {
		n.t.Fatalf("want two commands in these notes:\n%s", notes)
	}
	for _, command := range commands {
		n.await(command, "") // the doctor fails while the cluster is forming
	}
}

func (n *namespace) members() []bodies.Member {
	n.t.Helper()
	var cluster bodies.Cluster
	if err := json.Unmarshal([]byte(n.run(inPod("jatah-0", "cluster --json"))), &cluster); err != nil {
		n.t.Fatal(err)
	}
	return cluster.Members
}

// awaitMembers waits until the workloads are rolled out, and their pods are one cluster from which all others have
// left. No container may have crashed.
func (n *namespace) awaitMembers(stateful, instances int, workloads ...string) {
	n.t.Helper()
	for _, workload := range workloads {
		n.run(`kubectl rollout status --timeout $TIMEOUT ` + workload)
	}
	want := fmt.Sprint(map[bool]int{false: stateful, true: instances})
	for end := time.Now().Add(patience); ; time.Sleep(time.Second) {
		members, present := n.members(), map[bool]int{false: 0, true: 0}
		for _, m := range members {
			if m.State != "left" {
				present[m.IsInstance]++
			}
		}
		if fmt.Sprint(present) == want {
			break
		}
		if time.Now().After(end) {
			n.t.Fatalf("want %d stateful and %d instances, got %+v", stateful, instances, members)
		}
	}
	n.expectNoRestarts()
}

func (n *namespace) expectNoRestarts() {
	n.t.Helper()
	if restarts := n.run(`kubectl get pods --output 'jsonpath={..restartCount}'`); strings.Trim(restarts, "0 ") != "" {
		n.t.Fatalf("containers have restarted: %s", restarts)
	}
}

// awaitRelease waits until all three servers run an image, and have a rate for the limit "web". An embedded node and a
// sidecar, which have no file with that limit, must learn the rate from them.
func (n *namespace) awaitRelease(image, rate string) {
	n.t.Helper()
	for _, pod := range nodes {
		n.await(`kubectl get pod `+pod+` --output 'jsonpath={.spec.containers[0].image}'`, "^"+image+"$")
		n.await(inPod(pod, "limits"), "web .*"+rate)
	}
	for _, addr := range []string{n.forward("deployment/hello", "9090"), n.forward("deployment/shop", "8080")} {
		n.await(`jatah limits --addr `+addr, "web .*"+rate)
	}
}

// forward returns a local URL that leads to a port of a pod.
func (n *namespace) forward(pod, port string) string {
	n.t.Helper()
	forwarding, _ := n.start(`kubectl port-forward --address 127.0.0.1 ` + pod + ` :` + port)
	return "http://" + regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(forwarding)
}

// rotateSecret follows the chart's README. Afterwards, all members must have the same new secret, and only that.
//
// Under fallback: wait, a short split shows in the load only as 503s, like a slow machine. So the proof that there was
// none is that no node has received a packet that it could not decrypt.
func (n *namespace) rotateSecret() {
	old := n.members()[0].Secrets[0]
	var addrs []string
	for _, pod := range nodes {
		addrs = append(addrs, n.forward(pod, "8080"))
	}
	foreignPackets := `for addr in ` + strings.Join(addrs, " ") + `; do
		curl -fsS --noproxy '*' -H "Authorization: Bearer $JATAH_TOKEN" $addr/metrics |
			grep '^jatah_packets_dropped_total{.*reason="foreign"'
	done`
	before := n.run(foreignPackets)
	n.run(`JATAH_ADDR=` + addrs[0] + ` deploy/kubernetes/rotate-secret.sh jatah`)
	if after := n.run(foreignPackets); after != before {
		n.t.Fatalf("nodes had different secrets. Their counters were:\n%s\nand are now:\n%s", before, after)
	}
	members := n.members()
	for _, m := range members {
		if len(m.Secrets) != 1 || m.Secrets[0] == old || m.Secrets[0] != members[0].Secrets[0] {
			n.t.Fatalf("%s has the secrets %v after a rotation from %s", m.Name, m.Secrets, old)
		}
	}
}

// takeBackATypo lets the hook reject an upgrade, which Helm keeps as a revision. After the repair, a plain rollback
// leads to that revision. Meanwhile the namespace has no room for another node, but the hook must run.
func (n *namespace) takeBackATypo() {
	// Three nodes, two embedded ones and three sidecars request 100m each.
	n.run(`kubectl create quota full --hard requests.cpu=850m`)
	n.await(`kubectl get quota full --output 'jsonpath={.status.used.requests\.cpu}'`, "^800m$")
	good := n.run(`helm get metadata jatah | sed -n 's/^REVISION: //p'`)

	n.rejected(upgrade+withRate("200/minn"), "jatah-check")
	n.await(`kubectl logs job/jatah-check`, "200/minn")
	n.run(upgrade + withRate("200/min"))
	n.rejected(rollback, "jatah-check")
	n.await(`kubectl get configmap jatah --output yaml`, `rate: 200/min\n`)

	// This is the way out that the README gives, after which Helm must accept upgrades again.
	n.run(rollback + " " + good)
	n.await(`kubectl get configmap jatah --output yaml`, `rate: 100/min\n`)
	n.run(upgrade + withRate("300/min"))
}

func TestKustomization(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	n.run(`kubectl apply --kustomize deploy/kubernetes
		kubectl rollout status statefulset/jatah --timeout $TIMEOUT`)
	n.await(inPod("jatah-0", "doctor"), "")
	n.await(inPod("jatah-1", "cluster"), `(?s)jatah-0.*jatah-1.*jatah-2`)
	n.await(inPod("jatah-2", "take api ada"), "^allowed")
}

// With client certificates, the probes and the notes need their own commands. The release also holds its secret.
func TestClientCertificatesAndASecretInTheValues(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	const install = `helm upgrade jatah $CHART --install --set replicas=1,resources.requests.cpu=100m \
		--set tls.secretName=tls,tls.clientCA=true,tls.clientAuth=require` + helmFlags
	n.run(`cd $TMP
		key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365'
		openssl req -x509 $key -subj /CN=ca -keyout ca.key -out ca.crt
		openssl req -x509 $key -subj /CN=jatah -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
			-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false
		kubectl create secret generic tls --from-file ca.crt --from-file tls.crt --from-file tls.key
		kubectl delete secret jatah`)
	n.run(install + ` --set secret=AAAAAAAAAAAAAAAAAAAAAA==`)
	n.followNotes()
	n.rejected(install+` --set secret=BBBBBBBBBBBBBBBBBBBBBA==`, "would split the cluster")
	n.run(install + ` --set secret=AAAAAAAAAAAAAAAAAAAAAA==`)
}
