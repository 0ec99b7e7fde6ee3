// Package report turns what suites of benchmarks measure into one page of Markdown with plots beside it.
//
// # Words
//
//   - A [Suite] is a group of benchmarks. A case is one task, such as "keys10k/seq". A peer is one limiter.
//   - In a round, each peer has one turn. A sample holds the values of one case, peer and unit.
//   - A curve is the points of a sample, such as throughput against callers.
//
// # Guarantees
//
// Samples with the same suite, case, parameters, peer and unit are merged. Points with the same X get the median Y. So
// a suite needs no statistics of its own. Suites, cases and peers keep the order of their first sample.
//
// # Not guaranteed
//
// A median of few rounds on a busy machine means little. So the page also shows the range and the machine's load.
package report
