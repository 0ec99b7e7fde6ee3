// Package report publishes what the benchmarks measure. Each [Suite] has one page in bench/results, and a summary that
// the documentation quotes.
//
// A case is one task, such as "keys10k/seq", and a peer is one limiter. In a round, each peer has one turn, which
// gives one [Sample] for each case and unit. A median of few rounds on a busy machine means little, so a page also
// shows the range and the machine's load.
package report
