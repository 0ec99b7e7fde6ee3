package replicated

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/wire"
)

// record is the last write to a name, in memory, on the wire and on disk. Once it is stored, only index changes.
type record struct {
	Name            string
	Version, Origin uint64
	Deleted         bool // a tombstone
	Value           []byte
	Expires         int64 // Unix seconds; 0: never
	Shadows         bool  // it replaced a record that would outlive it, so it must leave a tombstone

	Stamps []stamp // of the timed and the permanent part; none if this write has replaced both

	// Later preserves fields of newer versions, on the wire and on disk. A node that received the record without them
	// would never fetch it again.
	Later wire.Unknown

	shard int // shardOf(Name)
	index int // of a tombstone in its heap; guarded by Register.mu
}

// recordOf returns the record of a write, without Stamps.
func recordOf(write Write, s stamp) *record {
	w := &record{Name: write.Name, Version: s.Version, Origin: s.Origin, Deleted: write.Remove}
	if write.Remove {
		return w
	}
	w.Value = write.Value
	if !write.Until.IsZero() {
		w.Expires = write.Until.Truncate(ExpireInterval).Add(2 * ExpireInterval).Unix()
	}
	return w
}

func (w *record) live() bool { return w != nil && !w.Deleted }

// maxLater bounds the bytes of the fields that later versions may add to a record.
const maxLater = 64

func (w *record) valid() bool {
	fits := len(w.Name) <= maxName && len(w.Value) <= MaxValue && len(w.Later) <= maxLater
	return w.Name != "" && w.Version > 0 && fits && (len(w.Stamps) == 0 || len(w.Stamps) == 2)
}

func (w *record) stamp() stamp { return stamp{w.Version, w.Origin} }

func (s stamp) compare(o stamp) int {
	return cmp.Or(cmp.Compare(s.Version, o.Version), cmp.Compare(s.Origin, o.Origin))
}

func (w *record) compare(o *record) int {
	return cmp.Or(w.stamp().compare(o.stamp()), cmp.Compare(w.Name, o.Name))
}

func (w *record) hash() uint64 { return Mix(Mix(Mix(w.Version)^w.Origin) ^ hashName(w.Name)) }

func hashName(name string) uint64 { return Mix(uint64(crc32.ChecksumIEEE([]byte(name)))) }
func shardOf(name string) int     { return int(hashName(name) % shards) }

func (w *record) expired(now time.Time) bool { return w.Expires != 0 && w.Expires <= now.Unix() }

// replace sets Shadows if the older record could reappear after w has expired. was may be nil.
func (w *record) replace(was *record) {
	if was == nil || w.Expires == 0 {
		return
	}
	outlasts := was.Expires == 0 || was.Expires > w.Expires
	w.Shadows = w.Shadows || was.Shadows || outlasts
}

// tombstone returns the tombstone that an expired record leaves, or nil if it needs none.
func (w *record) tombstone() *record {
	if !w.Shadows {
		return nil
	}
	return &record{Name: w.Name, Version: w.Version, Origin: w.Origin, Deleted: true, Stamps: w.Stamps, shard: w.shard}
}

func (w *record) Before(o *record) bool { return w.compare(o) < 0 }
func (w *record) SetIndex(i int)        { w.index = i }

// recordOverhead is the maximum encoded size of a record, excluding Name, Value and Later.
const recordOverhead = 85

// firstPage returns the first records that fit into pageSize bytes. One record always fits.
func firstPage(list []*record) []*record {
	size := 0
	for i, w := range list {
		size += len(w.Name) + len(w.Value) + len(w.Later) + recordOverhead
		if size > pageSize {
			return list[:i]
		}
	}
	return list
}

// encodeRecords is a faster wire.Marshal.
func encodeRecords(list []*record) []byte {
	size := 0
	for _, w := range list {
		size += recordOverhead + len(w.Name) + len(w.Value) + len(w.Later)
	}
	var out wire.Writer
	out.Grow(size)
	out.Array(len(list))
	for _, w := range list {
		group := out.Begin()
		out.String(w.Name)
		out.Uint(w.Version)
		out.Uint(w.Origin)
		out.Bool(w.Deleted)
		out.Blob(w.Value)
		out.Int(w.Expires)
		out.Bool(w.Shadows)
		out.Array(len(w.Stamps))
		for _, s := range w.Stamps {
			out.Raw(wire.Marshal(&s))
		}
		out.Raw(w.Later)
		out.End(group)
	}
	return out.Bytes()
}

// decodeRecords parses and checks the result of encodeRecords.
func decodeRecords(b []byte) ([]record, error) {
	var list []record
	if err := wire.Unmarshal(b, &list); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(list, func(w record) bool { return !w.valid() }); i >= 0 {
		return nil, fmt.Errorf("%w: record %d of the register", wire.ErrMalformed, i)
	}
	return list, nil
}

// Mix is the finalizer of splitmix64 (Steele, Lea, Flood, 2014). It makes collisions between sums unlikely.
func Mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
