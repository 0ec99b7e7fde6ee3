package spec

import "testing"

// A published limit is decoded with nil plans and overrides. If the two forms differed, each repeated Publish of a
// limit with empty ones would count as a change.
func TestEmptyPlansAndOverridesAreTheSameAsNone(t *testing.T) {
	none := Spec{Name: "api"}
	empty := Spec{Name: "api", Plans: map[string]Quota{}, Overrides: []Override{}}
	if !none.Equal(empty) || !empty.Equal(none) {
		t.Error("the limits are not equal")
	}
	const want = `{"name":"api"}`
	if got, err := ToJSON(empty); err != nil || string(got) != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}
