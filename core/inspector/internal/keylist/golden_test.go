package keylist

import (
	"testing"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/test/kit/golden"
)

func TestGoldenOfScans(t *testing.T) {
	name := keyscan.Name{Limit: "api", Key: "k"}
	golden.Value(t, "scan-question", ScanRequest{Limit: "api", Text: "part", Whole: true, After: name, Count: 1})
	golden.Value(t, "scan-answer", keyscan.Result{Last: name, Owned: []int{4, 5},
		Keys: []keyscan.Key{{Name: name, Plan: "pro", Used: 1, Burst: 2, ResetAfter: 3, Share: true}}})
	golden.Value(t, "scan-question-above", ScanRequest{Limit: "api", Count: 1, Prefix: "p", Above: 80})
	golden.Value(t, "scan-answer-rates", keyscan.Result{Keys: []keyscan.Key{{Name: name,
		Rates: []bucket.Usage{{Rate: bucket.Rate{Count: 2, Per: 3}, Limit: 4, Used: 5, ResetAt: 6}}}}})
	golden.Value(t, "scan-answer-request-quota", keyscan.Result{Keys: []keyscan.Key{{Name: name, RequestQuota: "9/day"}}})
}
