package hybrid

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"

	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/wire"
)

// Ticket says all that a node needs to settle a reservation. Callers get it as text, so no node has to remember it.
//
// Owners know a reservation by a hash of its Nonce and its Takes, and each owner has sealed that number.
// So a ticket with another limit, key, plan or parent is unknown to all owners.
type Ticket struct {
	Nonce uint64
	Takes []TicketTake
	Seals []uint64 // for each take: that of its own key, then those of its parents. 0: a dry run has held nothing.
	Ends  int64    // when the first key gives its tokens back, in ns since 1970
}

// TicketTake is one request of a reservation.
type TicketTake struct {
	Limit, Key string
	Quota      Quota
	Cost       int64    // the estimate
	Parents    []string // the names of the limits above, the nearest first
}

// ticketVersion is the first byte of a ticket.
const ticketVersion = 2

var ticketEncoding = base64.RawURLEncoding.Strict()

// number is the name of the reservation at its owners. It is never 0.
// All versions must find the same number. So it names its fields, and a new one may count only if it is not zero.
func (t *Ticket) number() uint64 {
	var w wire.Writer
	w.Uint(t.Nonce)
	for _, take := range t.Takes {
		w.String(take.Limit)
		w.String(take.Quota.Encode())
		w.String(take.Key)
		w.Int(take.Cost)
		w.Raw(wire.Marshal(take.Parents))
	}
	sum := sha256.Sum256(w.Bytes())
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// String returns the ticket as text that is safe in a URL.
func (t *Ticket) String() string { return ticketText(wire.Marshal(t)) }

// ticketText adds the version and the checksum to the fields of a ticket.
func ticketText(fields []byte) string {
	b := append([]byte{ticketVersion}, fields...)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return ticketEncoding.EncodeToString(b)
}

// ParseTicket reads what Ticket.String wrote. The error is ErrUnknownReservation. Only the owners can check the seals.
func ParseTicket(text string) (*Ticket, error) {
	b, err := ticketEncoding.DecodeString(text)
	if err != nil || len(b) <= crc32.Size {
		return nil, errDamagedTicket
	}
	fields := b[1 : len(b)-crc32.Size]
	if ticketText(fields) != text { // this checks the version and the checksum
		return nil, errDamagedTicket
	}
	t := new(Ticket)
	err = wire.Unmarshal(fields, t)
	if err != nil || !t.valid() {
		return nil, errDamagedTicket
	}
	return t, nil
}

// valid says that Engine.Reserve may have made the ticket.
func (t *Ticket) valid() bool {
	keys := 0
	for _, take := range t.Takes {
		if CheckKey(take.Key) != nil || take.Cost < 0 || len(take.Parents) > spec.MaxParents {
			return false
		}
		keys += 1 + len(take.Parents)
	}
	return keys > 0 && keys == len(t.Seals) && len(t.Takes) <= MaxReservedTakes && t.Ends > 0
}
