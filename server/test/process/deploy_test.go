package process

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/jatah-io/jatah/core/nodeconfig"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/server/internal/config"
)

const (
	chartDir          = "../../../deploy/helm/jatah"
	renderedManifests = "../../../deploy/kubernetes/jatah.yaml"
	sidecarManifests  = "../../../deploy/kubernetes/sidecar.yaml"
	embedManifests    = "../../../deploy/kubernetes/embed.yaml"
	peersManifests    = "../../../deploy/kubernetes/peers.yaml"
	minimalManifests  = "../../../deploy/kubernetes/peers-minimal.yaml"
	budgetManifests   = "../../../deploy/kubernetes/peers-budget.yaml"
)

// object is as much of a manifest as the tests look at.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
		ClusterIP                string `yaml:"clusterIP"`
		Ports                    []struct {
			Port        int
			Protocol    string
			AppProtocol string `yaml:"appProtocol"`
		}
		Template struct {
			Spec struct {
				EnableServiceLinks *bool `yaml:"enableServiceLinks"`
				Grace              int   `yaml:"terminationGracePeriodSeconds"`
				Containers         []container
				InitContainers     []container `yaml:"initContainers"`
			}
		}
	}
}

type container struct {
	Name string
	Env  []struct {
		Name, Value string
	}
}

// documents decodes each document of a YAML stream.
func documents[T any](t *testing.T, text string) (all []T) {
	t.Helper()
	for doc := range strings.SplitSeq(text, "\n---\n") {
		var o T
		if err := yaml.Unmarshal([]byte(doc), &o); err != nil {
			t.Fatalf("decoding %s: %v", doc, err)
		}
		all = append(all, o)
	}
	return all
}

// accepted fails the test if a node would not start with the file and the environment.
func accepted(t *testing.T, path, text string, environ []string) {
	t.Helper()
	if _, err := config.Merge(&config.Document{Name: path, Data: []byte(text)}, environ, nil); err != nil {
		t.Errorf("%s: a node does not start: %v", path, err)
	}
}

// The manifests must hold valid configurations, without settings that silently break a cluster.
func TestNodesStartInKubernetes(t *testing.T) {
	var configs, headless, pods int
	for _, path := range []string{renderedManifests, sidecarManifests, embedManifests, peersManifests} {
		file := "{}" // A ConfigMap comes before its pods, and a sidecar has none.
		for _, o := range documents[object](t, textOf(t, path)) {
			switch o.Kind {
			case "ConfigMap":
				configs++
				file = o.Data["jatah.yaml"]
			case "Service":
				if o.Spec.ClusterIP != "None" {
					continue
				}
				headless++
				expect.Equal(t, path+": publishNotReadyAddresses", o.Spec.PublishNotReadyAddresses, true)
				if ports := o.Spec.Ports; len(ports) != 2 || ports[0].Protocol == ports[1].Protocol {
					t.Errorf("%s: %s has the ports %+v, want TCP and UDP", path, o.Metadata.Name, ports)
				}
			case "StatefulSet", "Deployment":
				pods++
				s := o.Spec.Template.Spec
				expect.Equal(t, path+": enableServiceLinks", s.EnableServiceLinks, new(false))
				if s.Grace < 15 {
					t.Errorf("%s: %s gives nodes %d s to leave, want at least 15", path, o.Metadata.Name, s.Grace)
				}
				for _, c := range append(s.Containers, s.InitContainers...) {
					if c.Name != "jatah" && c.Name != "hello" { // hello embeds a node
						continue
					}
					var environ []string
					for _, e := range c.Env {
						environ = append(environ, e.Name+"="+cmp.Or(e.Value, "10.0.0.7")) // the pod supplies the empty ones
					}
					accepted(t, path, file, environ)
				}
			}
		}
	}
	expect.Equal(t, "configurations", configs, 2)
	expect.Equal(t, "headless services", headless, 2)
	expect.Equal(t, "sets of pods", pods, 4)
}

// The pods of these manifests name no Bind, so their seeds and their secret must imply one.
func TestPeersListenOnThePortOfTheirServices(t *testing.T) {
	for _, path := range []string{minimalManifests, budgetManifests, peersManifests} {
		var seeds, services []string
		for _, o := range documents[object](t, textOf(t, path)) {
			if o.Spec.PublishNotReadyAddresses {
				services = append(services, o.Metadata.Name)
			}
			for _, c := range o.Spec.Template.Spec.Containers {
				environ := []string{"JATAH_CLUSTER_SECRET=" + newSecret()}
				for _, e := range c.Env {
					if !strings.HasPrefix(e.Name, "JATAH_CLUSTER_SECRET") {
						environ = append(environ, e.Name+"="+e.Value)
					}
				}
				cfg, err := nodeconfig.FromEnv(environ)
				expect.Is(t, path, err, nil)
				expect.Equal(t, path+": Bind", cfg.Bind, ":7946")
				for _, seed := range cfg.Join {
					seeds = append(seeds, strings.TrimSuffix(seed, ":7946"))
				}
			}
		}
		expect.Equal(t, path+": seeds", seeds, []string{"hello-peers", "hello-seed"})
		expect.Equal(t, path+": Services that list pods that are not ready", services, seeds)
	}
}

// Istio guesses the protocol of any other port. Its proxy then drops a connection that closes before the proxy has
// looked at it, which is how a node sends a long message.
func TestTheClusterPortIsDeclaredAsTCP(t *testing.T) {
	paths, _ := filepath.Glob("../../../deploy/kubernetes/*.yaml")
	ports := 0
	for _, path := range paths {
		for _, o := range documents[object](t, textOf(t, path)) {
			for _, p := range o.Spec.Ports {
				if p.Port == 7946 && p.Protocol != "UDP" {
					ports++
					expect.Equal(t, path+": appProtocol of "+o.Metadata.Name, p.AppProtocol, "tcp")
				}
			}
		}
	}
	expect.Equal(t, "ports", ports, 8)
}

// No number of proxies is right everywhere, and a wrong one lets clients choose their address.
func TestApplicationPodsAssumeNoProxy(t *testing.T) {
	for _, path := range []string{embedManifests, peersManifests, minimalManifests, budgetManifests} {
		expect.Equal(t, path, strings.Count(textOf(t, path), `{name: JATAH_TRUSTED_PROXIES, value: ""}`), 1)
	}
}

func TestApplicationPodsOnlyDialTheService(t *testing.T) {
	for _, path := range []string{sidecarManifests, embedManifests} {
		mentions := regexp.MustCompile(`[\w.:-]*7946|configMap`).FindAllString(textOf(t, path), -1)
		expect.Equal(t, path+": cluster ports and ConfigMaps", mentions, []string{"jatah:7946"})
	}
}

func TestNodesStartInCompose(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Environment map[string]string
		}
	}
	decodeFile(t, "compose.yaml", yaml.Unmarshal, &file)
	nodes := 0
	for name, s := range file.Services {
		if s.Environment["JATAH_NODE"] == "" {
			continue
		}
		nodes++
		var environ []string
		for k, v := range s.Environment {
			environ = append(environ, k+"="+v)
		}
		accepted(t, "compose.yaml", repoText(t, "deploy/compose/jatah.yaml"), environ)
		if s.Environment["JATAH_NODE"] != name || !strings.Contains(s.Environment["JATAH_CLUSTER_JOIN"], name+":7946") {
			t.Errorf("got %v, want %s as the node's name and among its seeds", s.Environment, name)
		}
	}
	expect.Equal(t, "nodes", nodes, 3)
}

func TestTheSidecarStartsWithItsMetricsOpen(t *testing.T) {
	patch := documents[object](t, repoText(t, "deploy/kubernetes/sidecar-metrics.yaml"))[0]
	var environ []string
	for _, e := range patch.Spec.Template.Spec.InitContainers[0].Env {
		environ = append(environ, e.Name+"="+e.Value)
	}
	accepted(t, "sidecar-metrics.yaml", "{}", environ)
}

func TestNewCredentialsArePrivateAndWork(t *testing.T) {
	if _, err := exec.LookPath("openssl"); err != nil || runtime.GOOS == "windows" {
		t.Skip("needs sh and openssl")
	}
	const script = "../../../deploy/new-credentials.sh"
	dir := t.TempDir() + "/credentials"
	if out, err := exec.Command(script, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("got %v and %v, want a directory that only its owner can enter", info, err)
	}
	if exec.Command(script, dir).Run() == nil {
		t.Error("a second run replaces the secret")
	}
	cfg, err := config.Read("", []string{"JATAH_HTTP=0.0.0.0:8080", "JATAH_CLUSTER_BIND=0.0.0.0:7946",
		"JATAH_CLUSTER_SECRET_FILE=" + dir + "/secret", "JATAH_TOKENS_FILE=" + dir + "/tokens.yaml"}, nil).Config()
	if err != nil {
		t.Fatal(err)
	}
	for _, role := range []string{"take", "read", "admin"} {
		token := cfg.Tokens.Find(strings.TrimSpace(textOf(t, dir+"/"+role+".token")))
		if token == nil || token.Roles.String() != role {
			t.Errorf("%s.token is %+v in tokens.yaml", role, token)
		}
	}
}

func TestEqualPeersStartInCompose(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Environment map[string]string
		}
	}
	decodeFile(t, "peers.compose.yaml", yaml.Unmarshal, &file)
	settings := file.Services["hello"].Environment
	var environ []string
	for k, v := range settings {
		environ = append(environ, k+"="+v)
	}
	accepted(t, "peers.compose.yaml", repoText(t, "examples/production/limits.yaml"), environ)
	expect.Equal(t, "seeds of the service hello", settings["JATAH_CLUSTER_JOIN"], "hello:7946")
}

// Each container's memory must follow the formula of docs/how-to/deploy.md#bound-the-memory.
func TestABoundOnMemoryLeavesCapacityForAllThatIsNotKeys(t *testing.T) {
	number := func(text, form string) (mib int) {
		t.Helper()
		if m := regexp.MustCompile(form).FindStringSubmatch(text); m != nil {
			mib, _ = strconv.Atoi(m[1])
		}
		return mib
	}
	for path, forms := range map[string][3]string{
		"compose.yaml":       {`mem_limit: (\d+)m`, `JATAH_MAX_MEMORY: (\d+)MiB`, `GOMEMLIMIT: (\d+)MiB`},
		"peers.compose.yaml": {`mem_limit: (\d+)m`, `JATAH_MAX_MEMORY: (\d+)MiB`, `GOMEMLIMIT: (\d+)MiB`},
		"kubernetes/peers.yaml": {`limits: {memory: (\d+)Mi}`, `JATAH_MAX_MEMORY, value: (\d+)MiB`,
			`GOMEMLIMIT, value: (\d+)MiB`},
		"kubernetes/sidecar.yaml": {`limits: {memory: (\d+)Mi}`, `JATAH_MAX_MEMORY, value: (\d+)MiB`,
			`GOMEMLIMIT, value: (\d+)MiB`},
		"helm/jatah/values.yaml": {`limits: {memory: (\d+)Mi}`, `(?m)^maxMemory: (\d+)MiB`},
		"jatah.service":          {`MemoryMax=(\d+)M`, `max_memory: (\d+)MiB`, `GOMEMLIMIT=(\d+)MiB`},
	} {
		text := repoText(t, "deploy/"+path)
		limit, keys := number(text, forms[0]), number(text, forms[1])
		if isServer := !strings.Contains(path, "peers") && !strings.Contains(path, "sidecar"); isServer {
			limit -= keys + 160 // for the socket buffers of a flood
		}
		collector := keys*5/4 + 110 // what the node derives without GOMEMLIMIT
		if forms[2] != "" {
			collector = number(text, forms[2])
		}
		if need := keys*5/4 + 150; keys == 0 || need > limit {
			t.Errorf("%s: got %d MiB in all and %d for keys, want at least %d and 1", path, limit, keys, need)
		}
		if least := max(limit/5*4, keys*5/4+64); collector < least || collector >= limit {
			t.Errorf("%s: GOMEMLIMIT is %d MiB, want %d to %d", path, collector, least, limit-1)
		}
	}
}

func TestTheImageIsHealthCheckedByACommandThatExists(t *testing.T) {
	needProcesses(t)
	text := repoText(t, "deploy/Dockerfile")
	m := regexp.MustCompile(`HEALTHCHECK .* CMD \["/jatah", "(\w+)"\]`).FindStringSubmatch(text)
	if m == nil {
		t.Fatal("no health check")
	}
	expectCommand(t, 0, "jatah "+m[1], m[1], "-h")
}

func TestTheImageIsPinnedAndHasLicences(t *testing.T) {
	text := repoText(t, "deploy/Dockerfile")
	pinned := regexp.MustCompile(`^FROM (scratch|base|runtime)\s|@sha256:[0-9a-f]{64}\s`)
	unwrapped := strings.ReplaceAll(text, "\\\n", "")
	for line := range strings.Lines(unwrapped) {
		if strings.HasPrefix(line, "FROM") && !pinned.MatchString(line) {
			t.Errorf("no digest: %s", line)
		}
	}
	if !strings.Contains(text, " server/internal/cli/licenses.txt /licenses/") {
		t.Error("the licences are not copied")
	}
}

// Debian's Docker has the classic builder as its default, and that knows nothing of what BuildKit has added.
func TestTheImageNeedsNoBuildKit(t *testing.T) {
	instructions := regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(repoText(t, "deploy/Dockerfile"), "")
	for pattern, problem := range map[string]string{
		`--platform=\$(\w+|\{\w+\})`:                      "is empty without BuildKit, so give it a default",
		`--(mount|network|chmod|link|parents|exclude)|<<`: "needs BuildKit",
		`COPY (\S+ )*jatah `:                              "fails, because the classic builder runs unused stages",
	} {
		if found := regexp.MustCompile(pattern).FindString(instructions); found != "" {
			t.Errorf("%s %s", found, problem)
		}
	}
	if !strings.Contains(repoText(t, ".dockerignore"), "\ndeploy\n") {
		t.Error(".dockerignore must list deploy, or the secret of compose.yaml is copied into the build")
	}
}

func TestTheChartsPageListsEveryValue(t *testing.T) {
	var values map[string]any
	decodeFile(t, "helm/jatah/values.yaml", yaml.Unmarshal, &values)
	page := textOf(t, chartDir+"/README.md")
	for name := range values {
		if !strings.Contains(page, "`"+name+"`") {
			t.Errorf("README.md of the chart lacks %s", name)
		}
	}
}

// A reader who follows the guide must push the image that the chart and the manifests pull.
func TestAllNameTheSameTagOfTheImage(t *testing.T) {
	var chart struct {
		AppVersion string `yaml:"appVersion"`
	}
	decodeFile(t, "helm/jatah/Chart.yaml", yaml.Unmarshal, &chart)
	tag := regexp.MustCompile("(?:image: \"?jatah\\b:?|newTag: |\\$IMAGE:|image\\.tag=|VERSION=v|the tag `)([-\\w.]*)")
	for _, file := range []string{
		"deploy/helm/jatah/README.md",
		"deploy/kubernetes/jatah.yaml",
		"deploy/kubernetes/kustomization.yaml",
		"deploy/kubernetes/sidecar.yaml",
		"docs/how-to/deploy.md",
	} {
		mentions := tag.FindAllStringSubmatch(textOf(t, "../../../"+file), -1)
		if len(mentions) == 0 {
			t.Errorf("%s names no tag", file)
		}
		for _, m := range mentions {
			if m[1] != chart.AppVersion {
				t.Errorf("%s has %q, but the chart's appVersion is %s", file, m[0], chart.AppVersion)
			}
		}
	}
}

// The pods set runAsNonRoot and no user id. The kubelet then starts only an image whose user is a number above 0.
func TestTheUserOfTheImageIsANumber(t *testing.T) {
	if !regexp.MustCompile(`(?m)^USER [1-9]\d*(:\d+)?$`).MatchString(textOf(t, "../../../deploy/Dockerfile")) {
		t.Error("deploy/Dockerfile needs a line such as USER 65532")
	}
}
