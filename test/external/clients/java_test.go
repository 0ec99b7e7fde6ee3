package clients

import (
	"flag"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

var java = flag.Bool("java", false, "run TestJava, which needs a JDK and Maven")

const (
	generator        = "org.openapitools:openapi-generator-cli:7.27.0"
	dependencyPlugin = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0"
)

// TestJava leaves the generator at its defaults, as a user would.
func TestJava(t *testing.T) {
	if !*java {
		t.Skip("run it with .ci/run java")
	}
	config := proctest.WriteFile(t, t.TempDir(), "jatah.yaml",
		"limits: [{name: api, rate: 5/h, mode: strict}, {name: jobs, algorithm: concurrency, max: 2, ttl: 1m}]")
	c := startCluster(t, buildNode(t), "--config", config)
	dir := t.TempDir()
	mustRun(t, "mvn", "-B", "-q", dependencyPlugin+":copy", "-Dartifact="+generator, "-Dmdep.stripVersion",
		"-DoutputDirectory="+dir)
	mustRun(t, "java", "-jar", filepath.Join(dir, "openapi-generator-cli.jar"), "generate", "-g", "java",
		"-i", "../../../httpapi/openapi.yaml", "-o", dir)
	mustRun(t, "java", "-cp", compileJava(t, dir), "testdata/GeneratedClient.java", "http://"+c.http[0])
}

// compileJava builds the Maven project in dir.
func compileJava(t *testing.T, dir string) (classPath string) {
	mustRun(t, "mvn", "-B", "-q", "-f", dir, "compile", dependencyPlugin+":copy-dependencies")
	return dir + "/target/classes:" + dir + "/target/dependency/*"
}

func mustRun(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}
