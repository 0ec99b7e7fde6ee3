package process

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/jatah-io/jatah/server/config"
)

const (
	chartDir          = "../../deploy/helm/jatah"
	renderedManifests = "../../deploy/kubernetes/jatah.yaml"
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
			Port     int
			Protocol string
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

func readObjects(t *testing.T, path string) (all []object) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for doc := range bytes.SplitSeq(b, []byte("\n---\n")) {
		var o object
		if err := yaml.Unmarshal(doc, &o); err != nil {
			t.Fatalf("%s: %v", path, err)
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
	var file string // the ConfigMap comes before the pods, and the sidecars share it
	for _, path := range []string{renderedManifests, "../../deploy/kubernetes/sidecar.yaml"} {
		for _, o := range readObjects(t, path) {
			switch o.Kind {
			case "ConfigMap":
				configs++
				file = o.Data["jatah.yaml"]
			case "Service":
				if o.Spec.ClusterIP != "None" {
					continue
				}
				headless++
				if protocols := len(o.Spec.Ports); !o.Spec.PublishNotReadyAddresses || protocols != 2 ||
					o.Spec.Ports[0].Protocol == o.Spec.Ports[1].Protocol {
					t.Errorf("%s: %s hides nodes that are joining, or has not both protocols: %+v",
						path, o.Metadata.Name, o.Spec)
				}
			case "StatefulSet", "Deployment":
				pods++
				s := o.Spec.Template.Spec
				if s.EnableServiceLinks == nil || *s.EnableServiceLinks || s.Grace < 15 {
					t.Errorf("%s: %s gives nodes variables of services, or too little time to leave: %+v",
						path, o.Metadata.Name, s)
				}
				for _, c := range append(s.Containers, s.InitContainers...) {
					if c.Name != "jatah" {
						continue
					}
					var environ []string
					for _, e := range c.Env {
						value := e.Value
						if value == "" { // of the pod
							value = "10.0.0.7"
						}
						environ = append(environ, e.Name+"="+value)
					}
					accepted(t, path, file, environ)
				}
			}
		}
	}
	if configs != 1 || headless != 2 || pods != 2 {
		t.Errorf("%d configurations, %d headless services, %d sets of pods; want 1, 2, 2", configs, headless, pods)
	}
}

func TestNodesStartInCompose(t *testing.T) {
	b, err := os.ReadFile("../../deploy/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Services map[string]struct {
			Environment map[string]string
		}
	}
	if err := yaml.Unmarshal(b, &file); err != nil {
		t.Fatal(err)
	}
	limits, err := os.ReadFile("../../deploy/compose/jatah.yaml")
	if err != nil {
		t.Fatal(err)
	}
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
		accepted(t, "compose.yaml", string(limits), environ)
		if s.Environment["JATAH_NODE"] != name || !strings.Contains(s.Environment["JATAH_CLUSTER_JOIN"], name+":7946") {
			t.Errorf("%s: %v", name, s.Environment)
		}
	}
	if nodes != 3 {
		t.Errorf("%d nodes", nodes)
	}
}

// Each container's memory must follow the formula of docs/how-to/bound-memory.md.
func TestABoundOnMemoryLeavesCapacityForAllThatIsNotKeys(t *testing.T) {
	number := func(text, form string) (mib int) {
		t.Helper()
		if m := regexp.MustCompile(form).FindStringSubmatch(text); m != nil {
			mib, _ = strconv.Atoi(m[1])
		}
		return mib
	}
	for path, forms := range map[string][3]string{
		"compose.yaml": {`mem_limit: (\d+)m`, `JATAH_MAX_MEMORY: (\d+)MiB`, `GOMEMLIMIT: (\d+)MiB`},
		"kubernetes/sidecar.yaml": {`limits: {memory: (\d+)Mi}`, `JATAH_MAX_MEMORY, value: (\d+)MiB`,
			`GOMEMLIMIT, value: (\d+)MiB`},
		"helm/jatah/values.yaml": {`limits: {memory: (\d+)Mi}`, `(?m)^maxMemory: (\d+)MiB`},
		"jatah.service":          {`MemoryMax=(\d+)M`, `JATAH_MAX_MEMORY=(\d+)MiB`, `GOMEMLIMIT=(\d+)MiB`},
	} {
		b, err := os.ReadFile(filepath.Join("../../deploy", path))
		if err != nil {
			t.Fatal(err)
		}
		limit, keys := number(string(b), forms[0]), number(string(b), forms[1])
		collector := keys*5/4 + 110 // what the node derives without GOMEMLIMIT
		if forms[2] != "" {
			collector = number(string(b), forms[2])
		}
		if keys == 0 || keys*5/4+150 > limit || collector >= limit || collector < limit/5*4 || keys*5/4+64 > collector {
			t.Errorf("%s: of %d MiB %d for keys, and the collector works from %d on", path, limit, keys, collector)
		}
	}
}

// TestTheImageIsHealthCheckedByACommandThatExists.
func TestTheImageIsHealthCheckedByACommandThatExists(t *testing.T) {
	needProcesses(t)
	b, err := os.ReadFile("../../deploy/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`HEALTHCHECK .* CMD \["/jatah", "(\w+)"\]`).FindSubmatch(b)
	if m == nil {
		t.Fatal("no health check")
	}
	if code, out, _ := program(t, string(m[1]), "-h"); code != 0 ||
		!strings.Contains(out, "jatah "+string(m[1])) {
		t.Errorf("%s: code %d, %s", m[1], code, out)
	}
}

func TestTheImageIsPinnedAndHasLicences(t *testing.T) {
	text, err := os.ReadFile("../../deploy/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	pinned := regexp.MustCompile(`^FROM (scratch|base|runtime)\s|@sha256:[0-9a-f]{64}\s`)
	unwrapped := strings.ReplaceAll(string(text), "\\\n", "")
	for line := range strings.Lines(unwrapped) {
		if strings.HasPrefix(line, "FROM") && !pinned.MatchString(line) {
			t.Errorf("no digest: %s", line)
		}
	}
	if !strings.Contains(string(text), " server/internal/licenses/licenses.txt /licenses/") {
		t.Error("the licences are not copied")
	}
}

func textOf(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestTheChartsPageListsEveryValue(t *testing.T) {
	var values map[string]any
	if err := yaml.Unmarshal([]byte(textOf(t, chartDir+"/values.yaml")), &values); err != nil {
		t.Fatal(err)
	}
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
	if err := yaml.Unmarshal([]byte(textOf(t, chartDir+"/Chart.yaml")), &chart); err != nil {
		t.Fatal(err)
	}
	tag := regexp.MustCompile("(?:image: \"?jatah\\b:?|newTag: |\\$IMAGE:|image\\.tag=|VERSION=v|the tag `)([-\\w.]*)")
	for _, file := range []string{
		"deploy/helm/jatah/README.md",
		"deploy/kubernetes/jatah.yaml",
		"deploy/kubernetes/kustomization.yaml",
		"deploy/kubernetes/sidecar.yaml",
		"docs/how-to/deploy.md",
	} {
		mentions := tag.FindAllStringSubmatch(textOf(t, "../../"+file), -1)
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
	if !regexp.MustCompile(`(?m)^USER [1-9]\d*(:\d+)?$`).MatchString(textOf(t, "../../deploy/Dockerfile")) {
		t.Error("deploy/Dockerfile needs a line such as USER 65532")
	}
}
