// Package distributed measures limiters that count for several processes: Redis, gubernator and Jatah. All run as real
// processes on the loopback interface.
//
// [Embedded] measures an ordinary limit under an ordinary load. [Speed] measures how long a decision on a hot key takes
// and how many fit in a second. [Once] measures what a server spends on a key that is used once. [Pressure] measures an
// attack, and servers that stall. [Capacity] measures what servers spend on the requests of instances.
package distributed
