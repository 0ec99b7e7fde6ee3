package bans

import (
	"encoding/json"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/golden"
)

// keepJSON checks that the kept JSON of a name still gives the sample.
func keepJSON[T any](t *testing.T, name string, sample T) {
	t.Helper()
	now, err := json.Marshal(sample)
	if err != nil {
		t.Fatal(err)
	}
	golden.Read(t, name, now, sample, func(b []byte) (got T, err error) {
		err = json.Unmarshal(b, &got)
		return got, err
	})
}

func TestGoldenOfBans(t *testing.T) {
	golden.Value(t, "bans-topic", adminTopic)
	keepJSON(t, "bans-request", Query{Lift: true, Rule: "login", Key: []byte("k"), N: 1})
	item := Item{Rule: "login", Key: []byte("k"), Left: 1, Level: 2, Denials: 3}
	keepJSON(t, "bans-response", response{Lifted: true, Bans: []Item{item}})

	keepJSON(t, "lift-request", Query{Lift: true, Rule: "login", Limit: "api", Normalized: []byte("k"), LiftID: 1})
	keepJSON(t, "received-response", response{Bans: []Item{{Rule: "login", Received: true}}})
	keepJSON(t, "limit-response", response{Bans: []Item{{Rule: "login", Limit: "api"}}})
	golden.Value(t, "batch-topics", []string{offerTopic, batchTopic})
	ban := sharedBan{ID: banID{"login", "api", "k\xff"}, Left: 1, Wait: 2, Decay: 3, Level: 4, LiftID: 5}
	golden.Value(t, "batch", batch{Bans: []sharedBan{ban}})
	golden.Value(t, "inherit-topic", inheritTopic)
	golden.Value(t, "inherit-request", inheritRequest{Rule: "login", Limit: "api", Donor: 1})
	golden.Value(t, "inherit-response", inheritResponse{Store: 1, Count: 2, Bans: []sharedBan{ban}})
}
