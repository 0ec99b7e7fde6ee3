// Package bench measures Jatah beside other rate limiters, in one run on one machine.
//
// It is a separate module, so programs that embed Jatah do not depend on those limiters.
// Run cmd/all. README.md describes the suites.
package bench
