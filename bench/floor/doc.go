// Package floor does the least work that any limiter of many keys needs for a decision.
//
// A decision is a seeded hash, a look-up in an open-addressing table, a comparison of the key and one compare-and-swap.
// There is no clock, refill, growth or deletion. The benchmarks compare real limiters with this floor.
//
// # Guarantees
//
//   - Slots are 16 bytes and free of pointers; keys lie in an arena, with two bytes for their length.
//   - A decision takes no lock and allocates nothing. New keys take a lock.
//   - Safe for any number of goroutines.
package floor
