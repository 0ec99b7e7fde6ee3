// Package compare measures Jatah beside other rate limiters, in one run on one machine.
//
// It is a separate module, so programs that embed Jatah do not depend on those limiters.
// Run "go test -bench ." for the library, or cmd/all for the published suites. ../README.md describes both.
package compare
