// Package invariant switches the engine's assertions on in Jatah's own tests, and leaves them off everywhere else.
//
// An assertion is written so that it costs one branch when it is off, and allocates nothing while it holds:
//
//	if invariant.Enabled && used > granted {
//		invariant.Violated("%d tokens are used of a grant of %d", used, granted)
//	}
//
// It must hold under any interleaving of goroutines, and of the messages that correct nodes send.
package invariant

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
)

const module = "github.com/jatah-io/jatah"

// Enabled is true in the test binaries of this repository. It is false while they run benchmarks, which measure
// a release build, or the fuzzer, which forges messages.
//
// Neither the environment nor testing.Testing has a say, so that an assertion cannot crash the service or the tests
// of a user.
var Enabled = isOwnTest(mainPackage(), os.Args)

func mainPackage() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Path
	}
	return ""
}

// isOwnTest reports whether a program tests one of our packages. The go command names it after that package.
func isOwnTest(main string, args []string) bool {
	tested, isTest := strings.CutSuffix(main, ".test")
	isOurs := strings.HasPrefix(tested+"/", module+"/")
	exempt := slices.ContainsFunc(args, func(arg string) bool {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		return name == "test.bench" || name == "test.fuzz"
	})
	return isTest && isOurs && !exempt
}

// Violation is the value with which Violated panics. Code that recovers from panics must let it pass.
type Violation string

func (v Violation) Error() string { return "invariant violated: " + string(v) }

// Violated panics with a Violation. Call it only if Enabled is true.
func Violated(format string, args ...any) { panic(Violation(fmt.Sprintf(format, args...))) }
