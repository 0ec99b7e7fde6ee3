package httpapi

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
	golden.Value(t, "bans-topic", bansTopic)
	keepJSON(t, "bans-request", banRequest{Lift: true, Rule: "login", Key: []byte("k"), N: 1})
	item := banItem{Rule: "login", Key: []byte("k"), Left: 1, Level: 2, Denials: 3}
	keepJSON(t, "bans-response", banResponse{Lifted: true, Bans: []banItem{item}})
}
