package httpapi

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
)

func TestARefundOutlastsTheRefillOfItsBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perMinute("api", 1000, 1000))
		const body = `{"limit":"api","key":"u","cost":%d%s}`
		a.want(200, "POST /v1/take", fmt.Sprintf(body, 800, ""), `"reset_after_ms":48000`)
		time.Sleep(65 * time.Second)
		a.want(200, "POST /v1/take", fmt.Sprintf(body, 1000, ""), `"remaining":0,`)
		a.want(200, "POST /v1/refund", fmt.Sprintf(body, 700, `,"ago_ms":65000,"reset_after_ms":48000`), `"remaining":700,`)
	})
}

func TestARefundAtTheFirstInstantOfAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, jatah.Limit{Name: "api", Rate: jatah.PerMinute(1000), Algorithm: jatah.FixedWindow})
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
		const body = `{"limit":"api","key":"u","cost":500`
		a.want(200, "POST /v1/take", body+`}`, `"reset_after_ms":60000`)
		a.want(200, "POST /v1/refund", body+`,"ago_ms":0,"reset_after_ms":60000}`, `"remaining":1000,`)
	})
}

// The take has passed only by dry run, so the key gets nothing back. That is no denial.
func TestARefundOfAnUnpaidTakeSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trial := perMinute("trial", 10, 10)
		trial.DryRun, trial.Parent = true, "total"
		a := newAPI(t, Config{}, perMinute("total", 100, 100), trial)
		const body = `{"limit":"trial","key":"u","cost":60`
		a.want(200, "POST /v1/take", body+`}`, `"dry_run":true`)
		a.want(200, "POST /v1/refund", body+`,"unpaid":true}`, `"allowed":true`)
		a.want(200, "POST /v1/take", body+`}`, `"dry_run":true`) // the parent has its tokens again
	})
}
