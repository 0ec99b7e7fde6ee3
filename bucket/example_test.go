package bucket_test

import (
	"fmt"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

func ExampleRule() {
	rule, err := bucket.Parse("100/min,burst=20")
	if err != nil {
		fmt.Println(err)
		return
	}
	var key bucket.State
	now := time.Now().UnixNano()
	key = rule.Charge(key, now, 18)
	fmt.Println(rule.Remaining(key, now), "left, 5 in", rule.Wait(key, now, 5), "and all in", rule.Reset(key, now))
	// Output: 2 left, 5 in 1.8s and all in 10.8s
}

func ExampleRule_Share() {
	rule, _ := bucket.Parse("10/s")
	for rank := range 3 {
		share := rule.Share(3, rank)
		fmt.Println(share, "holds", share.Limit())
	}
	// Output:
	// 10/s,shares=3,rank=0 holds 4
	// 10/s,shares=3,rank=1 holds 3
	// 10/s,shares=3,rank=2 holds 3
}
