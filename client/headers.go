package client

import (
	"net/http"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/limitheaders"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// hidesLimit reports whether all headers that describe the limit are absent.
func (v *verdict) hidesLimit() bool {
	return v.header.Values[limitheaders.RateLimit] == "" && v.header.Values[limitheaders.Limit] == ""
}

// countDown replaces a wait, in seconds, wherever it stands. A reset that is a Unix time stays as it is.
func (v *verdict) countDown(before, after string) {
	h := &v.header.Values
	h[limitheaders.RetryAfter] = after
	if rest, ok := strings.CutSuffix(h[limitheaders.RateLimit], ";t="+before); ok {
		h[limitheaders.RateLimit] = rest + ";t=" + after
	}
	if h[limitheaders.Reset] == before {
		h[limitheaders.Reset] = after
	}
}

// setHeaders adds the verdict's headers to those of any middleware around it.
func (v *verdict) setHeaders(head http.Header, r *http.Request) {
	if v.OK && v.header.Values == (limitheaders.Values{}) {
		return
	}
	new(v.header.Values).Merge(head, v.header.Options()) // head keeps the copy, which is one allocation for all values
	web.Expose(head, r.Header)
}
