// Command all runs the benchmarks, and rewrites bench/results and the numbers in the documentation. Run it in the
// module bench/compare. bench/README.md describes the flags. It fails if a suite cannot run or exceeds its bounds.
package main

import "github.com/jatah-io/jatah/bench/compare/internal/all"

func main() { all.Main(nil) }
