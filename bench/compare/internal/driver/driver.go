// Package driver is what the suites need of gubernator's Go package. The module bench/compare/gubernator implements
// it, so that the suites build without gubernator and its dependencies.
package driver

import (
	"context"
	"time"
)

// Gubernator connects to gubernator's servers.
type Gubernator interface {
	// Dial connects to the gRPC address of a server.
	Dial(addr string) (Client, error)
}

// Limit is a token bucket for each key.
type Limit struct {
	Name     string
	Tokens   int64
	Per      time.Duration
	Behavior string // as gubernator names it, such as GLOBAL; empty for its default
}

// Client is a connection to one server. It is safe for concurrent use.
type Client interface {
	// Prepare builds a request for one token of each key.
	Prepare(limit Limit, keys []string) Call
}

// Call sends a prepared request. It may be called repeatedly and concurrently.
type Call func(context.Context) (Response, error)

// Response is the result of a call.
type Response struct {
	Allowed bool   // for all keys
	Owner   string // the gRPC address of the first key's owner, if the server reports it
}
