// Package demo runs a cluster of three real processes on one machine. It sends a heavy, skewed load, kills one node,
// restarts it, and checks the result.
//
// Each node has a small web service in front of it that calls POST /v1/take for every request. One hot key is far above
// the limit, and one node gets most of the requests.
//
// Packages envelope and checker compute the verdict from the times of all requests and responses. The demo fails if too
// much was admitted, or if anything but a fallback denied a user within the limit. No process outlives the demo; on
// Linux that holds even if the demo is killed.
//
// Latencies vary between runs, because all processes share one machine.
package demo
