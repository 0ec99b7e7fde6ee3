//go:build race

package client

// rawCalls is off under the race detector, which sees that a request comes before its response only through regular
// system calls. Otherwise it would report races between an application's tests and their mock servers.
const rawCalls = false
