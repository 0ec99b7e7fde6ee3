// Package web has the parts of HTTP that the nodes share with the Go client: errors as application/problem+json
// (RFC 9457), denial pages, CORS, durations in JSON, and the frames of streams.
//
// It imports only the standard library, because the client must not link the engine.
package web
