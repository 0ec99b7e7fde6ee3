// Package distributed measures limiters that count for several processes: Redis, gubernator and Jatah. All run as real
// processes on the loopback interface.
//
// # Words
//
//   - A target is one way to call one peer.
//   - A client is the connection pool or the embedded node of one service instance.
//   - A caller is a goroutine that calls again as soon as it has an answer.
//   - In a flood, many callers of three clients request one key, far above its limit.
//   - The bound is burst + rate*t. The over-admission is the most that was admitted above the bound in any interval.
//
// There are four suites. [Speed] measures how long a decision takes and how many fit in a second. [Flood] compares
// what is admitted with the limit. [Once] measures what a key costs that is used once. [Embedded] measures an
// ordinary limit under an ordinary load.
package distributed
