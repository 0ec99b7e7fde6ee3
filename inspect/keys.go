package inspect

import "time"

// The default and the largest KeysQuery.Count.
const (
	DefaultKeys = 1000
	MaxKeys     = 10000
)

// KeysQuery selects one page of [Node.Keys].
type KeysQuery struct {
	Limit    string // a name, or a definition such as 100/min
	Contains string // only keys with this text in one of their parts; "": all
	Cursor   string // KeyPage.Next of the page before, from any node; "": the first page
	Count    int    // the page size, up to MaxKeys; 0 means DefaultKeys

	// Above, if positive, selects the keys that have used at least this percentage of any rate of their own quota.
	// They come in a single page, fullest first. It is invalid with a Cursor, and in split mode.
	Above int
}

// KeyPage is the result of [Node.Keys]. A page may be short or empty before the end.
type KeyPage struct {
	Keys      []KeyUsage // sorted by the bytes of the key, unless KeysQuery.Above is set
	Truncated bool       // more keys are above the percentage, but none is fuller than those listed
	Next      string     // the cursor of the next page; "": this is the last
	Missing   []string   // in split mode, the unresponsive peers or servers whose shares are missing; sorted
}

// KeyUsage describes a key that is in use. The numbers are tokens, or permits of a concurrency limit.
// Used, Burst and ResetAt describe the rate with the longest period, while Remaining is what all rates allow now.
type KeyUsage struct {
	Key        string // see SplitKey
	Plan       string // empty if the quota of the limit or of an override applies
	Used       int64  // exceeds Burst if the key is in debt
	Remaining  int64
	Burst      int64
	ResetAfter time.Duration // until the key is full; jatah.Never while it holds permits
	ResetAt    time.Time     // when Used is back at 0, in UTC; zero for permits
	Rates      []RateUsage   // nil for permits

	// RequestQuota is the quota that came with the key's last request, such as "10000/day" or "10/s,burst=50". It is
	// empty if none did, or if an override has replaced it.
	RequestQuota string
}
