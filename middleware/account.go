package middleware

import "github.com/jatah-io/jatah/internal/web/syntax"

// AccountFromHeader reads the account from a header, but only from a trusted proxy; see Config.Client. The proxy must
// set or remove the header in every request. A request with two such headers is anonymous, because the client wrote one
// of them. [New] fails if no proxy is trusted.
func AccountFromHeader(name string) func(*Request) string {
	t := newTerm(hasHeader, syntax.CheckHeader, name)
	t.text = func(q *Request) string {
		lines := q.Header.Values(name)
		if len(lines) != 1 || !q.FromProxy() {
			return ""
		}
		return lines[0]
	}
	return t.headerText
}

// AccountFromContext reads the account from the request's context. Your authentication must store it there as a string,
// before the middleware runs.
func AccountFromContext(key any) func(*Request) string {
	return func(q *Request) string {
		account, _ := q.Context().Value(key).(string)
		return account
	}
}
