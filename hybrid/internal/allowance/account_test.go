package allowance

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Replies can arrive in any order. An older one would show the caller tokens that other nodes have spent since.
func TestOvertakenReplyDoesNotReplaceTheBalance(t *testing.T) {
	meter, err := bucket.Compile(bucket.Spec{Rates: []bucket.Rate{bucket.Per(100, 100*time.Hour)}})
	if err != nil {
		t.Fatal(err)
	}
	policy := owner.NewPolicy("api", quota.ID{}, meter)
	a := &Account{policy: &policy}
	const first, second, third, now = 1e9, 2e9, 3e9, 4e9 // when the requests were sent, and when the replies arrive

	a.setBalance(0, 60, 40*time.Hour, second)
	newer := a.balance(0, now)
	expect.Equal(t, "remaining after the second reply", newer.Remaining, 60)

	a.setBalance(0, 90, 10*time.Hour, first)
	expect.Equal(t, "balance after the overtaken reply", a.balance(0, now), newer)

	a.setBalance(0, 50, 50*time.Hour, third)
	expect.Equal(t, "remaining after the third reply", a.balance(0, now).Remaining, 50)

	a.setBalance(0, 49, 51*time.Hour, third) // a request that was sent at the same instant is not older
	expect.Equal(t, "remaining after the fourth reply", a.balance(0, now).Remaining, 49)
}
