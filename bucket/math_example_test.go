package bucket_test

import (
	"fmt"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

func ExampleBurstDuration() {
	rate, arrivals := bucket.Per(10, time.Second), bucket.Per(50, time.Second)
	fmt.Println(bucket.BurstDuration(100, rate, arrivals))
	fmt.Println(bucket.BurstRequests(100, rate, arrivals))
	fmt.Println(bucket.Recovery(100, rate))
	// Output:
	// 2.48s
	// 124
	// 10s
}
