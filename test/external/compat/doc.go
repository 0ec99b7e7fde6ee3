// Package compat has only tests. They compare this checkout with the last commit of .ci/releases, and fail if something
// that worked for a user of that release no longer does:
//
//   - the API of the Go packages that its docs/reference/compatibility.md covers;
//   - its example programs, and the complete programs of its pages;
//   - the configurations of its pages, examples and deployment files;
//   - its names: commands, flags, variables, settings, chart values, metrics, alerts, HTTP calls, JSON fields, and what
//     the clients for Python and Node export.
//
// A deliberate break passes when CHANGELOG.md has a step for it, in the section "Upgrade from COMMIT". The first
// sentence of the step has the old name in backticks, as the failure shows. A configuration that is rejected on
// purpose also needs an entry in cures, with which the test takes the step as a user would.
//
// The tests need git and the history, so this is a module of its own, which go test ./... leaves out:
//
//	go -C test/external/compat test -count=1
//	.ci/run compatibility             # also upgrades a cluster under load, and rolls it back
package compat
