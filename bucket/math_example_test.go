package bucket_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

func ExampleBurstDuration() {
	rate, arrivals := bucket.Per(10, time.Second), bucket.Per(50, time.Second)
	fmt.Println(bucket.BurstDuration(100, rate, arrivals))
	fmt.Println(bucket.BurstRequests(100, rate, arrivals))
	fmt.Println(bucket.Recovery(100, rate))
	// Output:
	// 2.5s
	// 125
	// 10s
}

func TestBurstMathSaturates(t *testing.T) {
	r := bucket.Per(10, time.Second)
	if d := bucket.BurstDuration(100, r, r); d != bucket.Never {
		t.Errorf("a burst that does not end lasts %v", d)
	}
	if n := bucket.BurstRequests(100, r, r); n != math.MaxInt64 {
		t.Errorf("a burst that does not end serves %d", n)
	}
	if d := bucket.Recovery(100, bucket.Rate{}); d != bucket.Never {
		t.Errorf("without refill a bucket is full after %v", d)
	}
}
