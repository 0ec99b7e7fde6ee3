package middleware

import (
	"errors"

	"github.com/jatah-io/jatah/internal/userinput"
	"github.com/jatah-io/jatah/middleware/clientip"
)

// A Source reads the name of an account or a plan from a request. To write your own, use [SourceFunc].
type Source struct {
	read   func(*Request) string // nil: unset
	header *string               // the header that it reads, if any
}

// SourceFunc returns a Source that calls f. f returns "" if the request has no such name. It is called concurrently.
func SourceFunc(f func(*Request) string) Source { return Source{read: f} }

// Of returns the name that q has, or "". It lets your own function build on another source.
func (s Source) Of(q *Request) string { return s.read(q) }

// AccountFromHeader reads the account from a header, but only from a trusted proxy; see [Config.Client]. The proxy must
// set or remove the header in every request. A request with two such headers is anonymous, because the client wrote one
// of them. [New] fails if no proxy is trusted.
func AccountFromHeader(name string) Source {
	return Source{header: &name, read: func(q *Request) string {
		lines := q.Header.Values(name)
		if len(lines) != 1 || !q.FromProxy() {
			return ""
		}
		return lines[0]
	}}
}

// AccountFromContext reads the account from the request's context. Your authentication must store it there as a string,
// before the middleware runs.
func AccountFromContext(key any) Source {
	return SourceFunc(func(q *Request) string {
		account, _ := q.ctx.Value(key).(string)
		return account
	})
}

// check rejects a header that can never be read.
func (s Source) check(client *clientip.Resolver) error {
	switch {
	case s.header == nil:
		return nil
	case !client.TrustsAny():
		return errors.New("the header " + *s.header + " is read only from a trusted proxy, and none is trusted: " +
			"name your proxies in Config.Client (trusted_proxies)")
	}
	return userinput.CheckHeader(*s.header)
}
