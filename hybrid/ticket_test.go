package hybrid

import (
	"errors"
	"reflect"
	"testing"
)

func someTicket() *Ticket {
	return &Ticket{Nonce: 7, Ends: 1e18, Seals: []uint64{1, 2, 0}, Takes: []TicketTake{
		{Limit: "tokens", Quota: Quota{Plan: "pro"}, Key: "acme\x00\xff", Cost: 400, Parents: []string{"all"}},
		{Limit: "10/min", Key: "k"},
	}}
}

func TestATicketSurvivesOnlyUnchanged(t *testing.T) {
	text := someTicket().String()
	if got, err := ParseTicket(text); err != nil || !reflect.DeepEqual(got, someTicket()) {
		t.Fatalf("%+v, %v", got, err)
	}
	for i := range text {
		changed := []byte(text)
		changed[i] ^= 1
		for _, bad := range []string{text[:i], text[i+1:], string(changed), text[:i] + "\n" + text[i:]} {
			if _, err := ParseTicket(bad); !errors.Is(err, ErrUnknownReservation) {
				t.Errorf("%q: %v", bad, err)
			}
		}
	}
}

// The target reads its input as the text of a ticket, and as a ticket's fields with the right checksum.
func FuzzParseTicket(f *testing.F) {
	f.Add(someTicket().String(), int64(5), uint8(1), uint8(2))
	f.Fuzz(func(t *testing.T, text string, cost int64, parents, seals uint8) {
		made := &Ticket{Ends: cost, Seals: make([]uint64, seals),
			Takes: []TicketTake{{Limit: text, Key: text, Cost: cost, Parents: make([]string, parents)}}}
		for _, text := range []string{text, made.String()} {
			ticket, err := ParseTicket(text)
			if err != nil {
				if !errors.Is(err, ErrUnknownReservation) {
					t.Fatal(err)
				}
				continue
			}
			keys := 0
			for _, take := range ticket.Takes {
				keys += 1 + len(take.Parents)
			}
			if keys == 0 || keys != len(ticket.Seals) {
				t.Fatalf("%q was read as %+v", text, ticket)
			}
		}
	})
}
