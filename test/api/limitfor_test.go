package api_test

import (
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestLimitForHasTheQuotaOfTheKey(t *testing.T) {
	budget := testnode.Limit(t, testnode.Start(t, testnode.Config{}), jatah.Limit{
		Name: "budget", Rate: jatah.PerMonth(10), Algorithm: jatah.FixedWindow, Calendar: jatah.CalendarMonth,
		Overrides: []jatah.Override{{Key: "vip", Rate: jatah.PerMonth(50)}},
	})
	own, _ := budget.With(jatah.Quota{Rate: jatah.PerMonth(20)})
	got := []string{budget.LimitFor("k").Rate.String(), own.LimitFor("k").Rate.String(), own.LimitFor("vip").Rate.String()}
	expect.Equal(t, "rates", got, []string{"10/month", "20/month", "50/month"})
}

func TestTheResultOfLimitForIsACopy(t *testing.T) {
	l := testnode.Limit(t, testnode.Start(t, testnode.Config{}),
		jatah.Limit{Name: "api", Rates: []jatah.Rate{jatah.PerSecond(10), jatah.PerHour(100)}})
	l.LimitFor("k").Rates[0] = jatah.PerSecond(1)
	expect.Equal(t, "the first rate", l.Limit().Rates[0], jatah.PerSecond(10))
}
