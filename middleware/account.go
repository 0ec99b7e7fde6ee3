package middleware

import (
	"errors"

	"github.com/jatah-io/jatah/internal/userinput"
	"github.com/jatah-io/jatah/middleware/clientip"
)

// A Source reads the name of an account or a plan from a request, for [Config.Account] or [RuleLimit.Plan]. Use
// [AccountFromContext] or [AccountFromHeader], or write your own with [SourceFunc].
type Source struct {
	read   func(*Request) string // nil: unset
	header *string               // the header that it reads, if any
}

// SourceFunc returns a Source that calls f. The function f returns a name, such as "ada" or "pro", or "" if the request
// has none. It must be safe for concurrent use.
func SourceFunc(f func(*Request) string) Source { return Source{read: f} }

// Of returns the name that s reads from q, or "" if q has none. Use Of to build your own Source on top of another.
func (s Source) Of(q *Request) string { return s.read(q) }

// AccountFromHeader returns a Source that reads the account from a header, such as X-User, that your authenticating
// proxy sets. The proxy must overwrite or remove the header in every request, or clients could choose their account.
//
// A request is anonymous if it did not come from a proxy that [Config.Client] trusts. A request with two such headers
// is anonymous too, because the client wrote one of the two. [New] returns an error if no proxy is trusted.
func AccountFromHeader(name string) Source {
	return Source{header: &name, read: func(q *Request) string {
		lines := q.Header.Values(name)
		if len(lines) != 1 || !q.FromProxy() {
			return ""
		}
		return lines[0]
	}}
}

// AccountFromContext returns a Source that reads the account from the request's context. Your authentication must run
// before the middleware, and store the account under key as a string. A request without such a string is anonymous.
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
