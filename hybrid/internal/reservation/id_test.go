package reservation

import (
	"errors"
	"testing"

	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/golden"
	"github.com/jatah-io/jatah/internal/wire"
)

func someID() *ID {
	return &ID{Nonce: 7, Ends: 1e18, Signatures: []uint64{1, 2, 0}, Takes: []Take{
		{Limit: "tokens", Quota: quota.Quota{Plan: "pro"}, Key: "acme\x00\xff", Cost: 400, Parents: []string{"all"}},
		{Limit: "10/min", Key: "k"},
	}}
}

func TestAnIDSurvivesOnlyUnchanged(t *testing.T) {
	text := someID().String()
	expect.Equal(t, "parsed ID", Parse(text), someID())
	for i := range text {
		changed := []byte(text)
		changed[i] ^= 1
		for _, bad := range []string{text[:i], text[i+1:], string(changed), text[:i] + "\n" + text[i:]} {
			if got := Parse(bad); got != nil {
				t.Errorf("%q was read as %+v", bad, got)
			}
		}
	}
}

// Callers hold IDs during an upgrade.
func TestGoldenOfAnID(t *testing.T) {
	id := someID()
	golden.Both(t, "id", wire.Marshal(id), id, func(b []byte) (*ID, error) {
		if id := Parse(encode(b)); id != nil {
			return id, nil
		}
		return nil, errors.New("malformed")
	})
	golden.Value(t, "id-text", encode([]byte("fields")))
	golden.Value(t, "id-number", id.Number())
}

// The target reads its input as the text of an ID, and as the fields of an ID with a correct checksum.
func FuzzParse(f *testing.F) {
	f.Add(someID().String(), int64(5), uint8(1), uint8(2))
	f.Fuzz(func(t *testing.T, text string, cost int64, parents, signatures uint8) {
		made := &ID{Ends: cost, Signatures: make([]uint64, signatures),
			Takes: []Take{{Limit: text, Key: text, Cost: cost, Parents: make([]string, parents)}}}
		for _, text := range []string{text, made.String()} {
			id := Parse(text)
			if id == nil {
				continue
			}
			keys := 0
			for _, take := range id.Takes {
				keys += 1 + len(take.Parents)
			}
			if keys == 0 || keys != len(id.Signatures) {
				t.Fatalf("%q was read as %+v", text, id)
			}
		}
	})
}
