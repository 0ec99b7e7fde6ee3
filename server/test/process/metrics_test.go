package process

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v4"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testca"
)

// everything is a configuration that has something of all that is measured.
const everything = `
limits:
  - {name: api, rate: 100/s}
  - {name: uploads, algorithm: concurrency, max: 5}
trusted_proxies: [127.0.0.1]
edge:
  rules:
    - {name: known, limits: [{limit: api, key: address}]}
`

const metricsPage = "../../../docs/reference/metrics.md"

// exported is a metric of a node's /metrics.
type exported struct {
	kind, help string
	labels     map[string][]string // name to values
}

// relayTCP returns an address that passes TCP on to target, but no UDP.
func relayTCP(t *testing.T, target string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	go func() {
		for near, err := ln.Accept(); err == nil; near, err = ln.Accept() {
			far, err := net.Dial("tcp", target)
			if err != nil {
				near.Close()
				continue
			}
			go pass(near, far)
			go pass(far, near)
		}
	}()
	return ln.Addr().String()
}

// exports scrapes a node of a cluster of two that has everything, and a tunnel.
func exports(t *testing.T) (page []byte, metrics map[string]exported) {
	t.Helper()
	binds, config := proctest.Addresses(t, 2), configFile(t, everything)
	s := startServer(t, "--config", config, "--expect", "2", "--node", "n1", "--bind", binds[0])
	startServer(t, "--config", config, "--expect", "2", "--node", "n2", "--bind", binds[1], "--join", binds[0],
		"--advertise", relayTCP(t, binds[1]))
	s.waitTable(2)
	wait(t, "a tunnel", func() bool { return strings.Contains(s.get("/metrics"), "jatah_member_over_tcp{") })
	page = []byte(s.get("/metrics"))
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(families, rareFamilies(t))
	var ours []*dto.MetricFamily
	metrics = map[string]exported{}
	for name, f := range families {
		x := exported{kind: strings.ToLower(f.GetType().String()), help: f.GetHelp(), labels: map[string][]string{}}
		for _, m := range f.Metric {
			for _, l := range m.Label {
				x.labels[l.GetName()] = append(x.labels[l.GetName()], l.GetValue())
			}
		}
		metrics[name] = x
		if strings.HasPrefix(name, "jatah_") {
			ours = append(ours, f)
		}
	}
	problems, err := promlint.NewWithMetricFamilies(ours).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("promlint rejects %s: %s", p.Metric, p.Text)
	}
	return page, metrics
}

// rareFamilies returns the metrics that only a node with TLS has, or one with a flooded limit.
func rareFamilies(t *testing.T) map[string]*dto.MetricFamily {
	t.Helper()
	a := testca.New(t, t.TempDir(), "ca.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	const config = "tls: {cert_file: n1.pem, key_file: n1-key.pem}\nmax_keys: 100\nlimits: [{name: api, rate: 1/day}]"
	s := startServer(t, "--config", writeFile(t, a.Dir, "jatah.yaml", config))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Pool()}, DisableKeepAlives: true}
	web := &http.Client{Transport: transport}
	api, err := client.New(client.Config{Addrs: []string{"https://" + s.http}, HTTP: web, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	flood := make([]client.Request, 200)
	for i := range flood {
		flood[i] = client.Request{Limiter: api.Limiter("api"), Key: client.Key{strconv.Itoa(i)}, Cost: 1}
	}
	api.Batch(t.Context(), flood)
	resp, err := web.Get("https://" + s.http + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	maps.DeleteFunc(families, func(name string, _ *dto.MetricFamily) bool {
		return !strings.HasPrefix(name, "jatah_tls_") && name != "jatah_memory_flooded"
	})
	return families
}

// The node, the page, the dashboard and the alerts use the same metrics.
func TestMetricsAreThoseOfTheirPageAndFiles(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	_, metrics := exports(t)
	t.Run("page", func(t *testing.T) { comparePage(t, metrics) })
	t.Run("files", func(t *testing.T) { compareFiles(t, metrics) })
}

var pageRow = regexp.MustCompile("(?m)^\\| `(jatah_[a-z0-9_]+)` \\| (\\w+) \\| ([^|]*) \\|[^|]+\\|$")

func comparePage(t *testing.T, metrics map[string]exported) {
	described := map[string]bool{}
	for _, row := range pageRow.FindAllStringSubmatch(textOf(t, metricsPage), -1) {
		name, kind, labels := row[1], row[2], strings.ReplaceAll(row[3], "`", "")
		if described[name] {
			t.Errorf("%s has %s twice", metricsPage, name)
		}
		described[name] = true
		switch x, ok := metrics[name]; {
		case !ok:
			t.Errorf(
				"%s has %s, which no node exports: remove the row, or give `everything` in this test what it measures",
				metricsPage, name)
		case kind != x.kind || labels != labelList(x):
			t.Errorf("%s says that %s is a %s by %s; it is a %s by %s",
				metricsPage, name, kind, labels, x.kind, labelList(x))
		}
	}
	for name, x := range metrics {
		if strings.HasPrefix(name, "jatah_") && !described[name] {
			labels := labelList(x)
			if len(x.labels) > 0 {
				labels = "`" + strings.ReplaceAll(labels, " ", "` `") + "`"
			}
			t.Errorf("%s lacks %s; add this row:\n| `%s` | %s | %s | %s |",
				metricsPage, name, name, x.kind, labels, strings.TrimSuffix(x.help, "."))
		}
	}
}

// labelList is the names of a metric's labels as the page has them.
func labelList(x exported) string {
	return cmp.Or(strings.Join(slices.Sorted(maps.Keys(x.labels)), " "), "–")
}

// expressions are the queries of a file of deploy/, by where they are in it.
type expressions map[string]string

func decodeFile(t *testing.T, name string, decode func([]byte, any) error, into any) {
	t.Helper()
	if err := decode([]byte(repoText(t, "deploy/"+name)), into); err != nil {
		t.Fatalf("decoding %s: %v", name, err)
	}
}

func dashboardExpressions(t *testing.T) expressions {
	var board struct {
		Panels []struct {
			Title   string
			Type    string
			Targets []struct{ Expr string }
		}
		Templating struct {
			List []struct{ Name, Definition string }
		}
	}
	decodeFile(t, "grafana-dashboard.json", json.Unmarshal, &board)
	all := expressions{}
	for _, p := range board.Panels {
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("the panel %q has no query", p.Title)
		}
		for _, q := range p.Targets {
			all["panel "+p.Title+": "+q.Expr] = q.Expr
		}
	}
	for _, v := range board.Templating.List {
		all["variable "+v.Name] = v.Definition
	}
	return all
}

func ruleExpressions(t *testing.T) (all expressions, records map[string]bool) {
	type rule struct{ Record, Alert, Expr string }
	var rules struct {
		Groups []struct{ Rules []rule }
	}
	decodeFile(t, "helm/jatah/prometheus-rules.yaml", yaml.Unmarshal, &rules)
	var cases struct {
		Tests []struct {
			AlertRuleTest []struct {
				Alertname string
				ExpAlerts []any `yaml:"exp_alerts"`
			} `yaml:"alert_rule_test"`
		}
	}
	decodeFile(t, "prometheus-rules.test.yaml", yaml.Unmarshal, &cases)
	fires, rests := map[string]bool{}, map[string]bool{}
	for _, c := range cases.Tests {
		for _, a := range c.AlertRuleTest {
			fires[a.Alertname] = fires[a.Alertname] || len(a.ExpAlerts) > 0
			rests[a.Alertname] = rests[a.Alertname] || len(a.ExpAlerts) == 0
		}
	}
	page := textOf(t, metricsPage)
	all, records = expressions{}, map[string]bool{}
	for _, g := range rules.Groups {
		for _, r := range g.Rules {
			all["rule "+r.Record+r.Alert] = r.Expr
			if r.Alert == "" {
				records[r.Record] = true
				continue
			}
			if !fires[r.Alert] || !rests[r.Alert] {
				t.Errorf("prometheus-rules.test.yaml has no case where %s fires, and one where it does not", r.Alert)
			}
			if !strings.Contains(page, "`"+r.Alert+"`") {
				t.Errorf("%s does not say what to do about %s", metricsPage, r.Alert)
			}
		}
	}
	return all, records
}

var (
	exprName     = regexp.MustCompile(`[a-zA-Z_:][a-zA-Z0-9_:]*`)
	exprSelector = regexp.MustCompile(`([a-zA-Z_:][a-zA-Z0-9_:]*)\{([^}]*)\}`)
	exprMatcher  = regexp.MustCompile(`(\w+)\s*(=~|=|!=|!~)\s*"([^"]*)"`)
)

func compareFiles(t *testing.T, metrics map[string]exported) {
	all, records := ruleExpressions(t)
	maps.Copy(all, dashboardExpressions(t))
	if len(all) < 60 {
		t.Errorf("only %d queries were found", len(all))
	}
	find := func(name string) (exported, bool) {
		if x, ok := metrics[name]; ok {
			return x, x.kind != "histogram" // classic ones are asked for by their parts
		}
		for _, part := range []string{"_bucket", "_sum", "_count"} {
			if x, ok := metrics[strings.TrimSuffix(name, part)]; ok && x.kind == "histogram" {
				return x, true
			}
		}
		return exported{}, false
	}
	for where, expr := range all {
		for _, name := range exprName.FindAllString(expr, -1) {
			ours := strings.HasPrefix(name, "jatah_") || strings.HasPrefix(name, "process_") ||
				strings.HasPrefix(name, "go_")
			_, ok := find(name)
			noMetric, noRecord := ours && !ok, strings.Contains(name, ":") && !records[name]
			if noMetric || noRecord {
				t.Errorf("%s: there is no %s", where, name)
			}
		}
		for _, s := range exprSelector.FindAllStringSubmatch(expr, -1) {
			x, ok := find(s[1])
			if !ok {
				continue
			}
			for _, m := range exprMatcher.FindAllStringSubmatch(s[2], -1) {
				label, value := m[1], m[3]
				if label == "job" || label == "instance" {
					continue
				}
				for _, one := range strings.Split(value, "|") {
					values := x.labels[label]
					known := strings.HasPrefix(one, "$") || slices.Contains(values, one)
					if values == nil || !known {
						t.Errorf("%s: %s has no %s=%q, but %v", where, s[1], label, one, values)
					}
				}
			}
		}
	}
}
