//go:build system

package process

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var updateManifests = flag.Bool("update-manifests", false, "render deploy/kubernetes/jatah.yaml from the chart")

const renderedHeader = `# Rendered from deploy/helm/jatah. After a change of the chart, run:
#   go test -tags system ./server/test/process -run TestManifestsFollowTheChart -update-manifests
`

// helmTemplate returns the output of "helm template". It skips the test if helm is missing.
func helmTemplate(t *testing.T, args ...string) string {
	t.Helper()
	out, err := tryHelmTemplate(t, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func tryHelmTemplate(t *testing.T, args ...string) (string, error) {
	t.Helper()
	needTool(t, "helm")
	var complaints strings.Builder
	helm := exec.Command("helm", append([]string{"template", "--kube-version", "1.30.0"}, args...)...)
	helm.Stderr = &complaints
	out, err := helm.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, &complaints)
	}
	return string(out), nil
}

func TestManifestsFollowTheChart(t *testing.T) {
	besideOthers(t)
	rendered := helmTemplate(t, "jatah", chartDir, "--no-hooks",
		"--set", "existingSecret=jatah,tokens.secretName=jatah-tokens")
	// Helm does not manage these objects. Its versions also differ in the empty lines that they print.
	unwanted := regexp.MustCompile(`(?m)^ *(app\.kubernetes\.io/managed-by: .*|helm\.sh/chart: .*)?\n`)
	want := renderedHeader + strings.TrimPrefix(unwanted.ReplaceAllString(rendered, ""), "---\n")
	if *updateManifests {
		if err := os.WriteFile(renderedManifests, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if textOf(t, renderedManifests) != want {
		t.Errorf("%s is stale: run this test with -update-manifests", renderedManifests)
	}
}

// renderShop renders a chart that has ours as a dependency. It returns the objects.
func renderShop(t *testing.T, release, dependencies, values string) []map[string]any {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "charts"), os.DirFS("../../../deploy/helm")); err != nil {
		t.Fatal(err)
	}
	chart := "{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [" + dependencies + "]}"
	writeFile(t, dir, "Chart.yaml", chart)
	writeFile(t, dir, "values.yaml", values)
	objects := documents[map[string]any](t, helmTemplate(t, release, dir))
	return slices.DeleteFunc(objects, func(o map[string]any) bool { return o == nil })
}

func nameOf(o map[string]any) string {
	name, _ := o["metadata"].(map[string]any)["name"].(string)
	return name
}

const (
	ourChart = `{name: jatah, version: "*", condition: jatah.enabled}`
	required = "existingSecret: s, tokens: {secretName: t}"
)

func TestTheChartIsADependency(t *testing.T) {
	besideOthers(t)
	if got := renderShop(t, "shop", ourChart, "jatah: {enabled: false}"); len(got) != 0 {
		t.Errorf("%d objects of a chart that is not enabled", len(got))
	}
	const values = "{global: {region: eu}, jatah: {enabled: true, " + required + "}, Log_Ins: {" + required + "}}"
	seen := map[[2]any]bool{}
	for _, o := range renderShop(t, "shop", ourChart+`, {name: jatah, version: "*", alias: Log_Ins}`, values) {
		seen[[2]any{o["kind"], nameOf(o)}] = true
	}
	expect.Equal(t, "objects of two clusters", len(seen), 2*9)
	if !seen[[2]any{"Service", "shop-jatah"}] || !seen[[2]any{"Service", "log-ins-shop-jatah"}] {
		t.Errorf("got %v, want a Service for each cluster", seen)
	}
}

// Every name in these values is a text that YAML reads as the number 4711 without quotes.
const numbersAsNames = `jatah:
  secret: AAAAAAAAAAAAAAAAAAAAAA==
  secretKey: "4711"
  image: {tag: "4711", pullSecrets: ["4711"]}
  tls: {secretName: "4711", clientCA: true, clientAuth: require}
  tokens: {secretName: "4711", key: "4711"}
  persistence: {storageClass: "4711"}
  priorityClassName: "4711"
  serviceAccount: {create: false, name: "4711"}
  serviceMonitor: {enabled: true, tokenSecret: {name: "4711", key: "4711"}}
`

func TestTheChartTakesOddNames(t *testing.T) {
	besideOthers(t)
	serviceName := regexp.MustCompile(`^[a-z]([-a-z0-9]{0,61}[a-z0-9])?$`)
	unquoted := regexp.MustCompile(`(?m)^.*\s4711(:.*)?$`)
	for release, values := range map[string]string{
		"4711":                         numbersAsNames,
		"v1.2":                         `jatah: {existingSecret: "4711", insecureHTTP: true}`,
		strings.Repeat("1.", 26) + "1": "jatah: {" + required + "}",
		strings.Repeat("a", 53):        "jatah: {" + required + ", nameOverride: " + strings.Repeat("b", 40) + "}",
	} {
		for _, o := range renderShop(t, release, ourChart, values) {
			if !serviceName.MatchString(nameOf(o)) {
				t.Errorf("release %s: a %s is named %q", release, o["kind"], nameOf(o))
			}
			text, err := yaml.Marshal(o)
			if line := unquoted.Find(text); line != nil || err != nil {
				t.Errorf("release %s: a %s has a number for a name: %s, %v", release, o["kind"], line, err)
			}
		}
	}
}

func TestTheChartWithoutPersistenceSavesNothing(t *testing.T) {
	besideOthers(t)
	rendered := helmTemplate(t, "jatah", chartDir, "--no-hooks", "--values", chartDir+"/ci/all-values.yaml",
		"--set", "persistence.enabled=false")
	if !strings.Contains(rendered, "{name: JATAH_STATE_DIR, value: none}") {
		t.Errorf("the nodes would write to a read-only file system:\n%s", rendered)
	}
}

// The chart must open the port at each layer, and hand the nodes rules that they accept.
func TestTheChartOpensTheEnvoyPort(t *testing.T) {
	besideOthers(t)
	render := func(setting string) string {
		return helmTemplate(t, "jatah", chartDir, "--no-hooks",
			"--values", "../../../deploy/envoy/istio-jatah-values.yaml",
			"--set-file", `envoy.files.shop\.yaml=../../../deploy/envoy/ratelimit.yaml`, "--set", setting)
	}
	rendered := render("envoy.enabled=true")
	for _, want := range []string{
		"{name: grpc-envoy, port: 8081, targetPort: grpc-envoy, protocol: TCP, appProtocol: grpc}",
		"{port: 8081, protocol: TCP}",
		"{name: grpc-envoy, containerPort: 8081, protocol: TCP}",
		"{name: envoy, mountPath: /etc/jatah-envoy, readOnly: true}",
		`configMap: {name: "jatah-envoy"}`,
	} {
		if !strings.Contains(rendered, want) {
			t.Errorf("the manifests lack %s", want)
		}
	}
	checksum := regexp.MustCompile(`checksum/config: .*`)
	if checksum.FindString(rendered) != checksum.FindString(render(`envoy.files.more\.yaml=domain: more`)) {
		t.Error("a change of the rules restarts the pods")
	}

	dir := t.TempDir()
	mounts := strings.NewReplacer("/etc/jatah-envoy", dir)
	files := map[string]map[string]string{}
	var environ []string
	for _, o := range documents[object](t, rendered) {
		if o.Kind == "ConfigMap" {
			files[o.Metadata.Name] = o.Data
		}
		for _, c := range o.Spec.Template.Spec.Containers {
			for _, e := range c.Env {
				environ = append(environ, e.Name+"="+mounts.Replace(cmp.Or(e.Value, "10.0.0.7")))
			}
		}
	}
	rules := files["jatah-envoy"]["shop.yaml"]
	if !strings.Contains(rules, "domain: shop") {
		t.Errorf("the ConfigMap has the rules %q", rules)
	}
	writeFile(t, dir, "shop.yaml", rules)
	accepted(t, "jatah.yaml", files["jatah"]["jatah.yaml"], environ)
}

// needTool returns the path of a program, or skips the test.
func needTool(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skipf("%s is not installed; .ci/run tools system installs it", name)
	}
	return path
}
