// Package local measures Jatah and other limiters as libraries in one process.
//
// # Guarantees
//
// All peers get the same keys in the same order. The keys are drawn before the clock starts, and lie next to each other
// in memory. Only one peer is open at a time, so no peer pays for another's goroutines or garbage. A limit allows
// either everything or nothing, and any other answer fails the run.
//
// # Not guaranteed
//
// The peers do not all do the same work. The notes in the report list the differences.
package local
