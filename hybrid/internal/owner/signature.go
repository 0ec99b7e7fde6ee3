package owner

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/jatah-io/jatah/hybrid/internal/kv"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// A seal is a keyed hash of the reservation's id, plus the number of seals that the secret has made before.
// So an old copy of a record does not know the seals that were made later. It must never count up to them either.
// That is why a record from a state file goes on with a new secret.

// maxSecrets bounds the secrets of a record. A state file adds one, and a merge of two unrelated records adds some.
const maxSecrets = 16

type secret struct {
	key    uint64
	issued uint64 // how many seals
}

func newSecret() secret {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return secret{key: binary.LittleEndian.Uint64(b[:])}
}

// firstSeal returns the seal that an id gets if the secret has made none before. It is above 0 and below 1<<63.
func (s secret) firstSignature(id uint64) uint64 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], s.key)
	binary.LittleEndian.PutUint64(b[8:], id)
	sum := sha256.Sum256(b[:])
	return binary.LittleEndian.Uint64(sum[:])>>1 | 1
}

// newSeal makes the seal of a new reservation. It is never 0.
func (rs *reservations) sign(id uint64) uint64 {
	if !rs.hasReservations() {
		rs.addSecrets(newSecret())
	}
	s := &rs.secrets[len(rs.secrets)-1]
	signature := s.firstSignature(id) + s.issued
	s.issued++
	return signature
}

// hasSealed says that this record has made a seal for an id. An open reservation outlives its secret.
func (rs *reservations) hasSigned(id, signature uint64) bool {
	if i := rs.findOpen(signature); i >= 0 {
		return rs.open[i].id == id
	}
	return slices.ContainsFunc(rs.secrets, func(s secret) bool { return signature-s.firstSignature(id) < s.issued })
}

func (rs *reservations) hasSecret(s secret) bool {
	return slices.ContainsFunc(rs.secrets, func(own secret) bool { return own.key == s.key })
}

// addSecrets appends secrets. The oldest go if there are too many.
func (rs *reservations) addSecrets(more ...secret) {
	rs.secrets = append(rs.secrets, more...)
	rs.secrets = slices.Delete(rs.secrets, 0, max(0, len(rs.secrets)-maxSecrets))
}

// FromFile gives a record from a state file a new secret, if it has reservations.
func (o *Owner) FromFile(r *replica.Record) {
	ofKey := !kv.IsTable(r.Table) && r.Table != budget.MemoTable
	tag, _ := binary.Varint(r.Data)
	if !ofKey || tag != tagReserved {
		return
	}
	k := o.newKey(r.Updated)
	defer k.free()
	k.record = *r
	if ok := k.decode(nil); !ok {
		return
	}
	k.secrets = slices.DeleteFunc(k.secrets, func(s secret) bool { return s.issued == 0 })
	k.addSecrets(newSecret())
	r.Data = k.encode(nil)
}
