//go:build !linux

package httpapi

import "net/http"

// fromAnotherUser is false, because only Linux tells who owns the other end of a TCP connection.
func fromAnotherUser(*http.Request) bool { return false }
