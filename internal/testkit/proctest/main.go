package proctest

import (
	"os"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/proc"
)

const runMain = "RUN_MAIN"

// Main is the TestMain of a command. It lets the test binary act as that command, which saves building it.
func Main(m *testing.M, main func()) {
	if os.Getenv(runMain) != "" {
		main()
		return
	}
	m.Run()
}

// StartMain is [Start] for the function that was passed to [Main]. It skips a short test.
func StartMain(tb testing.TB, spec proc.Spec) *proc.Process {
	tb.Helper()
	if testing.Short() {
		tb.Skip("starts a program")
	}
	program, err := os.Executable()
	if err != nil {
		tb.Fatal(err)
	}
	spec.Program, spec.Env = program, append(spec.Env, runMain+"=1")
	return Start(tb, spec)
}
