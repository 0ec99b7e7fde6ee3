// Package local has what the Go benchmarks of the modules bench/compare and bench/compare/gubernator share, and the
// suites that publish their results.
//
// All peers get the same sequence of keys. Only one peer is open at a time, so none pays for another's goroutines or
// garbage. The peers do not all do the same work, and their notes list the differences.
package local
