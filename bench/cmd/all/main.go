// Command all runs the benchmarks and writes what they measured as a page with plots. Run it in the module bench:
//
//	go run ./cmd/all                       # everything; the better part of an hour, on a machine that does nothing else
//	go run ./cmd/all -only local,memory
//	go run ./cmd/all -short                # about a minute; see below
//
// The page is <o>/<date>-<commit>.md. Progress goes to standard error.
//
// A short run is for CI. It ends with code 1 if a suite cannot run, or if allocations or ratios are far off. A long run
// reports results that are far off too, but ends with code 0.
package main

import "github.com/jatah-io/jatah/bench/internal/all"

func main() { all.Main(nil) }
