package compat

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// names is a set of names, each with the names that belong to it, such as a command with its flags.
type names map[string]names

// add returns the names that belong to a name, which it adds if necessary.
func (n names) add(name string) names {
	if n[name] == nil {
		n[name] = names{}
	}
	return n[name]
}

func (n names) addAll(list []string) names {
	for _, name := range list {
		n.add(name)
	}
	return n
}

func (n names) count() int {
	count := len(n)
	for _, below := range n {
		count += below.count()
	}
	return count
}

// lost adds the names that now lacks to places, each with what it belonged to. It leaves out what belonged to them.
func (n names) lost(now names, place string, places map[string][]string) {
	for name, below := range n {
		if now[name] == nil {
			places[name] = append(places[name], place)
		} else {
			below.lost(now[name], place+" > "+name, places)
		}
	}
}

func TestNoNameDisappears(t *testing.T) {
	t.Parallel()
	all := upgradeSteps(t)
	for _, kind := range []struct {
		name    string
		of      func(*tree, *testing.T) names
		atLeast int
	}{
		{"commands and flags", (*tree).commands, 300},
		{"variables", (*tree).variables, 40},
		{"settings", func(v *tree, t *testing.T) names { return v.settings(t, "jatah.schema.json") }, 100},
		{"chart values", func(v *tree, t *testing.T) names { return v.settings(t, chart+"values.schema.json") }, 100},
		{"metrics and alerts", (*tree).metrics, 150},
		{"HTTP calls and fields", (*tree).calls, 1000},
		{"JSON fields", (*tree).jsonFields, 200},
		{"exports of the clients", (*tree).clientExports, 30},
	} {
		t.Run(kind.name, func(t *testing.T) {
			before := kind.of(released, t)
			needAtLeast(t, kind.atLeast, before.count(), kind.name)
			places := map[string][]string{}
			before.lost(kind.of(current, t), kind.name, places)
			for _, name := range slices.Sorted(maps.Keys(places)) {
				slices.Sort(places[name])
				what := name + " is gone from:\n\t" + strings.Join(places[name], "\n\t")
				all.require(t, breach{name: name, removed: true, what: what})
			}
		})
	}
}

const chart = "deploy/helm/jatah/"

// commands reads the help of each command.
func (v *tree) commands(t *testing.T) names {
	dir := t.TempDir()
	var describe func(into names, command []string)
	describe = func(into names, command []string) {
		help, _ := v.jatah(t, dir, nil, append(command[1:], "--help")...)
		below := into.add(strings.Join(command, " "))
		_, flags, _ := strings.Cut(help, "\nFlags:\n")
		below.addAll(matches(`(?m)^ +(?:-\w, )?(--[\w-]+)`, flags)).addAll(matches(`(?m)^ +(-\w), `, flags))
		_, list, _ := strings.Cut(help, "\nAvailable Commands:\n")
		list, _, _ = strings.Cut(list, "\n\n")
		for _, name := range matches(`(?m)^  (\S+)`, list) {
			describe(below, slices.Concat(command, []string{name}))
		}
	}
	all := names{}
	describe(all, []string{"jatah"})
	return all
}

// variables returns those of the released reference that the program knows. It warns of any other.
func (v *tree) variables(t *testing.T) names {
	dir := t.TempDir()
	knows := func(name string) bool {
		out, _ := v.jatah(t, dir, []string{name + "=127.0.0.1:1"}, "check")
		return !strings.Contains(out, name+" is not a setting")
	}
	if knows("JATAH_NO_SUCH_VARIABLE") {
		t.Fatal("this test does not recognize the warning of an unknown variable")
	}
	documented := names{}
	for _, page := range released.files(t, "docs/reference", ".md") {
		documented.addAll(matches(`\b(JATAH_\w+)`, released.read(t, page)))
	}
	maps.DeleteFunc(documented, func(name string, _ names) bool { return !knows(name) })
	return documented
}

// metrics returns the metrics with their labels, and the alerts.
//
// Only the reference lists all metrics for Prometheus. TestMetricsAreThoseOfTheirPageAndFiles holds it to what a
// cluster exports. Those of the node itself are also read from the code, which has their names for OpenTelemetry too.
func (v *tree) metrics(t *testing.T) names {
	program, err := filepath.Abs("testdata/metrics/main.go")
	must(t, err)
	inCode, err := run(v.dir, "go", "run", "-buildvcs=false", program)
	must(t, err)
	all := names{}
	add := func(source string, words []string) {
		metric := all.add(source).add(words[0])
		for _, label := range words[1:] {
			metric.add(words[0] + "{" + label + "}")
		}
	}
	for line := range strings.Lines(inCode) {
		add("contrib/metrics", strings.Fields(line))
	}
	const page = "docs/reference/metrics.md"
	for _, cells := range matches("(?m)^\\| (`jatah_\\w+` \\| \\w+ \\|[^|]*)", v.read(t, page)) {
		add(page, matches(codeSpan, cells))
	}
	return all.addAll(matches(`- alert: (\w+)`, v.read(t, chart+"prometheus-rules.yaml")))
}

// clientExports returns the names that a program can import from the clients for Python and Node.
func (v *tree) clientExports(t *testing.T) names {
	python := matches(`(?s)__all__ = \[(.*?)\]`, v.read(t, "client/python/jatah/__init__.py"))
	var node []string
	for _, file := range []string{"index.ts", "exports.ts"} {
		node = append(node, matches(`export (?:type )?(\{[^}]*|class \w+)`, v.read(t, "client/node/src/"+file))...)
	}
	const identifier = `\b(?:type |class )?(\w+)`
	return names{
		"Python": names{}.addAll(matches(identifier, strings.Join(python, " "))),
		"Node":   names{}.addAll(matches(identifier, strings.Join(node, " "))),
	}
}
