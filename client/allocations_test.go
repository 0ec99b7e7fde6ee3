package client

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// The middleware makes these checks for each request.
func TestChecksOfAnOrdinaryRequestAllocateNothing(t *testing.T) {
	const user = "7d444840-9dc0-11d1-b245-5ffdce74fad2"
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/?q=a%20b&page_token=c%3D&user="+user, nil)
	r.Header = http.Header{
		"Authorization": {"Bearer a.b.c"}, "Cookie": {"session=d; user=" + user}, "X-User": {user},
		"X-Forwarded-For": {"192.0.2.1, 10.0.0.7"},
	}
	m := &middleware{cfg: MiddlewareConfig{OnError: func(_ *http.Request, err error) { t.Error(err) }}}
	allocations := testing.AllocsPerRun(100, func() {
		if err := checkCredentials(Key{user}, r); err != nil {
			t.Error(err)
		}
		for _, address := range []string{"192.0.2.1:80", "10.0.0.7", "[2001:db8::1:2:3:4]:80", "2001:db8::1"} {
			m.checkProxy(r, parseAddress(address), &verdict{Decision: Decision{OK: true}})
		}
	})
	if allocations != 0 {
		t.Errorf("got %v allocations, want 0", allocations)
	}
}
