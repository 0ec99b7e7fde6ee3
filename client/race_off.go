//go:build !race

package client

// rawCalls lets connections use the cheaper system calls of connections.WrapTCP.
const rawCalls = true
