// Package reservation encodes reservation IDs.
//
// An ID has all that a node needs to settle a reservation, so only the caller has to store it. IDs are not encrypted,
// and anyone can write one. Owners know a reservation by [ID.Number], a hash of its nonce and its takes, and each owner
// signs that number. An ID with another limit, key, plan or parent is therefore unknown to all owners.
//
// Callers hold IDs across upgrades, so neither the encoding nor the number of an ID may change.
package reservation

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"

	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/wire"
)

// ID identifies a reservation, and lists its keys.
type ID struct {
	Nonce uint64
	Takes []Take
	// Signatures has, for each take, the signature of its own key and then those of its parents.
	// It is 0 for a key that passed only by dry run, and holds nothing.
	Signatures []uint64
	Ends       int64 // when the reservation expires at the first of its keys, in Unix nanoseconds
}

// Take is one request of a reservation.
type Take struct {
	Limit, Key string
	Quota      quota.Quota
	Cost       int64    // the estimate
	Parents    []string // the names of the limit's ancestors, nearest first
}

// version is the first byte of an ID.
const version = 2

var encoding = base64.RawURLEncoding.Strict()

// Number identifies the reservation at its owners. It is never 0.
// All versions must compute the same number, so a new field may be hashed only if it is not zero.
func (id *ID) Number() uint64 {
	var w wire.Writer
	w.Uint(id.Nonce)
	for _, take := range id.Takes {
		w.String(take.Limit)
		w.String(take.Quota.Encode())
		w.String(take.Key)
		w.Int(take.Cost)
		w.Raw(wire.Marshal(take.Parents))
	}
	sum := sha256.Sum256(w.Bytes())
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// String returns the ID as URL-safe text.
func (id *ID) String() string { return encode(wire.Marshal(id)) }

// encode adds the version and a checksum to the fields of an ID.
func encode(fields []byte) string {
	b := append([]byte{version}, fields...)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return encoding.EncodeToString(b)
}

// Parse is the inverse of [ID.String]. It returns nil if the text is malformed. The result has at least one take, and
// one signature for each key. Only the owners can verify the signatures.
func Parse(text string) *ID {
	b, err := encoding.DecodeString(text)
	if err != nil || len(b) <= crc32.Size {
		return nil
	}
	fields := b[1 : len(b)-crc32.Size]
	if encode(fields) != text { // this checks the version and the checksum
		return nil
	}
	id := new(ID)
	if err := wire.Unmarshal(fields, id); err != nil {
		return nil
	}
	keys := 0
	for _, take := range id.Takes {
		keys += 1 + len(take.Parents)
	}
	if keys == 0 || keys != len(id.Signatures) || id.Ends <= 0 {
		return nil
	}
	return id
}
