package render

import (
	"net/http"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// Merge adds the fields to a response that an outer limiter may have filled. It appends to the lists RateLimit and
// RateLimit-Policy. For equal names, and in the single-value fields, the limit with less left wins. It replaces
// Retry-After, because only the last limiter denies.
func (v *Values) Merge(head http.Header, o HeaderOptions) {
	hasLists := head[Names[RateLimit]] != nil || head[Names[Policy]] != nil
	hasRemaining := head[XNames[Remaining-Limit]] != nil || head[LegacyNames[Remaining-Limit]] != nil
	if !hasLists && !hasRemaining {
		v.Put(head, o)
		return
	}
	rest := *v
	rest[RateLimit], rest[Policy] = "", ""
	other := o
	if !o.OmitXRateLimit {
		other.OmitXRateLimit = !rest.clearIfTighter(head, &XNames)
	}
	if o.Legacy {
		other.Legacy = rest.clearIfTighter(head, &LegacyNames)
	}
	rest.Put(head, other)
	web.MergeLists(head, v[RateLimit], v[Policy])
}

// clearIfTighter deletes the named fields if v is tighter than they say. It reports whether it has done so.
func (v *Values) clearIfTighter(head http.Header, names *[Num - Limit]string) bool {
	remaining, reset := head.Get(names[Remaining-Limit]), head.Get(names[Reset-Limit])
	if !web.Tighter(v[Remaining], v[Reset], v[RetryAfter] != "", remaining, reset) {
		return false
	}
	for _, name := range names {
		delete(head, name)
	}
	return true
}
