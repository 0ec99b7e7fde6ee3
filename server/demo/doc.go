// Package demo shows a cluster of three real processes on one machine. It sends a heavy, skewed load, kills one node,
// restarts it, and judges the result.
//
// A service is a small web application in front of a node. It calls POST /v1/take for each request. The hot key is a
// user far above the limit. The busy node gets most of the requests.
//
// The packages envelope and judge compute the verdict from the times of all requests and answers. A promise is broken
// if too much was admitted, or if anything but a fallback refused a user within the limit. No process outlives the
// demo. On Linux that holds even if the demo is killed.
//
// Latencies vary between runs, because all processes share one machine.
package demo
