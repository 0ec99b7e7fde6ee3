package value

import (
	"errors"
	"time"

	"github.com/jatah-io/jatah/internal/keyspace"
	"github.com/jatah-io/jatah/internal/wire"
)

// Request is what a node asks of the owner of a slot.
type Request struct {
	Slot int
	Body []byte // for the program; empty if the request only returns credit

	Busy  keyspace.Increment // the counter that the next fields are about
	Spent []Spent
	Want  int64  // so much new credit is welcome
	ID    uint64 // of that credit
}

// Spent says how much of a grant a node has used. The rest goes back.
type Spent struct {
	ID     uint64
	Amount int64
}

// Reply is the answer to a request.
type Reply struct {
	Body []byte

	Life   int64 // of the new credit; 0: there is none
	Amount int64
	Value  int64 // of the counter
}

// Write appends the request.
func (r *Request) Write(w *wire.Writer) {
	w.Uint(uint64(r.Slot))
	w.Blob(r.Body)
	if r.Want == 0 && len(r.Spent) == 0 {
		return
	}
	w.String(r.Busy.Key)
	for _, n := range [...]int64{r.Busy.N, r.Busy.Bound, int64(r.Busy.Window), r.Want} {
		w.Int(n)
	}
	w.Uint(r.ID)
	for _, s := range r.Spent {
		w.Uint(s.ID)
		w.Int(s.Amount)
	}
}

// Read reads what Write wrote, up to the end of the message. The request then points into the message.
func (r *Request) Read(in *wire.Reader) {
	slot := in.Uint()
	*r = Request{Slot: int(slot), Body: in.Blob()}
	if in.More() {
		r.Busy = keyspace.Increment{Key: in.View(), N: in.Int(), Bound: in.Int(), Window: time.Duration(in.Int())}
		r.Want, r.ID = in.Int(), in.Uint()
	}
	for in.More() {
		r.Spent = append(r.Spent, Spent{in.Uint(), in.Int()})
	}
	if slot >= keyspace.Slots || r.Want > 0 && (r.Busy.N <= 0 || r.Busy.Window <= 0) {
		in.Fail(errors.New("value: a number is out of range"))
	}
}

// Write appends the reply.
func (r *Reply) Write(w *wire.Writer) {
	w.Blob(r.Body)
	w.Int(r.Life)
	w.Int(r.Amount)
	w.Int(r.Value)
}

// Read reads what Write wrote. The reply then points into the message.
func (r *Reply) Read(in *wire.Reader) {
	*r = Reply{Body: in.Blob(), Life: in.Int(), Amount: in.Int(), Value: in.Int()}
}
