// Package bench has Jatah's Go benchmarks. Run them in the root of the repository:
//
//	go test -bench . ./bench
//
// The comparisons with other limiters are in the module bench/compare. README.md describes both.
package bench
