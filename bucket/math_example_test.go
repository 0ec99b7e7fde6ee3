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

func ExampleBurstNeeded() {
	fmt.Println(bucket.BurstNeeded(50, time.Second, bucket.Per(10, time.Second)))
	// Output: 40
}

func ExampleAverageBurst() {
	fmt.Println(bucket.AverageBurst(bucket.Per(1, time.Second), bucket.Per(8, time.Second), 16*time.Second))
	// Output: 2s
}

func TestMathSaysNeverAndForEver(t *testing.T) {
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
	if d := bucket.RetryAfter(5, -5, r); d != time.Second {
		t.Errorf("a cost of 5 at a debt of 5 passes after %v, want 1s", d)
	}
	if d := bucket.RetryAfter(5, 5, r); d != 0 {
		t.Errorf("a cost that is covered passes after %v", d)
	}
}
