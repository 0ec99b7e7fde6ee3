// Package handlers tests an HTTP handler under a monthly quota, in virtual time.
// docs/how-to/test-your-limits.md explains the test.
package handlers
