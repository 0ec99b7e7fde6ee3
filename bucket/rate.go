package bucket

import (
	"strings"
	"time"

	"github.com/jatah-io/jatah/model"
)

// The nominal lengths of calendar periods, as rates such as 100/month have them.
const (
	day   = 24 * time.Hour
	week  = 7 * day
	month = 30 * day
	year  = 365 * day
)

// Rate is a number of tokens per duration.
type Rate = model.Rate

// Per returns the rate of n tokens per d. It does not validate.
func Per(n int64, d time.Duration) Rate { return Rate{Count: n, Per: d} }

// formatPer formats a duration as it is written after the slash of a rate.
func formatPer(d time.Duration) string { return strings.TrimPrefix(Per(1, d).String(), "1/") }

// faster reports whether a > b.
func faster(a, b Rate) bool {
	if b.Count == 0 {
		return a.Count > 0
	}
	return mul(uint64(b.Count), uint64(a.Per)).less(mul(uint64(a.Count), uint64(b.Per)))
}
