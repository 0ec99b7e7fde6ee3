package all

import (
	"slices"

	"github.com/jatah-io/jatah/bench/distributed"
	"github.com/jatah-io/jatah/bench/life"
	"github.com/jatah-io/jatah/bench/local"
	"github.com/jatah-io/jatah/bench/overhttp"
	"github.com/jatah-io/jatah/bench/redisport"
	"github.com/jatah-io/jatah/bench/report"
)

// suites are all that there are, in the order in which they run and appear in the report.
func suites() []report.Suite {
	return slices.Concat(
		local.Suites(),
		[]report.Suite{
			life.Suite(), distributed.Embedded(), distributed.Speed(), distributed.Flood(), distributed.Once(),
			overhttp.Suite(), redisport.Suite(),
		},
	)
}
