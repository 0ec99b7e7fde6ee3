package release

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	root   = "../.."
	module = "github.com/jatah-io/jatah"
)

var tag = flag.String("tag", "", "the tag that is being released, such as v0.1.0")

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// find returns the first group of a pattern in a file of the repository.
func find(t *testing.T, path, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(read(t, root, path))
	if match == nil {
		t.Fatalf("%s has no match of %s", path, pattern)
	}
	return match[1]
}

// version returns the version that the chart names, without "v".
func version(t *testing.T) string {
	t.Helper()
	return find(t, "deploy/helm/jatah/Chart.yaml", `(?m)^appVersion: "?([^"\s]+)`)
}

// nestedModules returns the folders of the nested modules that users import.
func nestedModules(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob(root + "/contrib/*/go.mod")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no nested module: %v", err)
	}
	var folders []string
	for _, file := range files {
		folders = append(folders, "contrib/"+filepath.Base(filepath.Dir(file)))
	}
	return folders
}

// required returns the version of Jatah that a nested module requires.
func required(t *testing.T, folder string) string {
	t.Helper()
	return find(t, folder+"/go.mod", module+` (v\S+)`)
}

// isReleased reports whether the changelog says that a version has a tag, or is about to get one.
func isReleased(t *testing.T, version string) bool {
	t.Helper()
	_, rest, found := strings.Cut(read(t, root, "CHANGELOG.md"), "\n## "+strings.TrimPrefix(version, "v")+"\n")
	section, _, _ := strings.Cut(rest, "\n## ")
	return found && !strings.Contains(section, "has no tag yet")
}

// Users do not follow the line "replace" of a nested module, so Go must find the version that it requires.
func TestNestedModulesRequireACommitOrARelease(t *testing.T) {
	namesACommit := regexp.MustCompile(`\d{14}-[0-9a-f]{12}$`)
	for _, folder := range nestedModules(t) {
		if got := required(t, folder); !namesACommit.MatchString(got) && !isReleased(t, got) {
			t.Errorf("%s/go.mod requires %s, which is not released; see CONTRIBUTING.md#change-a-module-of-contrib",
				folder, got)
		}
	}
}

// A release begins with this test, and passes its tag.
func TestAllFilesNameOneVersion(t *testing.T) {
	if *tag == "" {
		t.Skip("needs -tag")
	}
	want := "v" + version(t)
	if *tag != want {
		t.Errorf("the tag is %s, but the files name %s; see CONTRIBUTING.md#make-a-release", *tag, want)
	}
	for _, folder := range nestedModules(t) {
		if got := required(t, folder); got != want {
			t.Errorf("%s/go.mod requires %s; raise it to %s", folder, got, want)
		}
	}
	heading := find(t, "CHANGELOG.md", `(?m)^## (\S+)`)
	if strings.TrimPrefix(heading, "v") != version(t) {
		t.Errorf("the first section of CHANGELOG.md is %q; name it %s", heading, version(t))
	}
}

func TestEveryNestedModuleIsTestedCheckedAndTagged(t *testing.T) {
	for _, folder := range nestedModules(t) {
		find(t, ".ci/run", `nested=\(.*(`+folder+`)\b`)
		find(t, ".goreleaser.yaml", `\.ci/vulnerabilities .*(`+folder+`)\b`)
		find(t, ".goreleaser.yaml", `refs/tags/(`+folder+`)/`)
	}
}

func TestTheWorkflowUsesTheGoreleaserThatIsTested(t *testing.T) {
	tested := find(t, ".ci/run", `readonly goreleaser=(\S+)`)
	used := find(t, ".github/workflows/release.yml", ` version: v(\S+)`)
	if used != tested {
		t.Errorf("release.yml uses goreleaser %s, but .ci/run tests %s", used, tested)
	}
}
