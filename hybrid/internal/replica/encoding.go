package replica

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// Kind is the first field of a message for Store.Receive.
const Kind = 'R'

// A message is a header and a sequence of items. Each item is a group of fields that begins with a tag.
//
// Every tag from tagRecord up is a record. Such a tag stands for a pair of Record.Table and Record.Meter, so that a
// message spells out each pair only once, in the first record that uses it.
const (
	tagPartition = iota // the number of the partition that the next items belong to
	tagEnd              // the end marker: the receiver now has all records of the partition
	tagRecord           // the first tag of a record
)

// maxAge bounds ages and lifetimes, so that sums of times cannot overflow.
const maxAge = math.MaxInt64 / 2

type names struct{ table, meter string }

// encoder writes records with ages instead of times, because clocks differ.
type encoder struct {
	wire.Writer
	now      clock.Instant
	capacity int // the size in bytes that the message may reach
	tags     map[names]uint64
	begun    bool // a record has taken some of the capacity
}

var encoders = sync.Pool{New: func() any { return &encoder{tags: map[names]uint64{}} }}

// newUnboundedEncoder returns an encoder into which every record fits.
func newUnboundedEncoder(now clock.Instant) *encoder {
	return &encoder{tags: map[names]uint64{}, now: now, capacity: math.MaxInt}
}

// newEncoder returns an encoder for a message of size bytes. The caller must return it to encoders.
func newEncoder(now clock.Instant, size int) *encoder {
	const spare = 20 // bytes for the items that name a partition or offer it, which are written unchecked
	e := encoders.Get().(*encoder)
	e.Reset()
	clear(e.tags)
	e.now, e.capacity, e.begun = now, size-spare, false
	return e
}

func (e *encoder) full() bool { return e.Len() >= e.capacity }

// Write encodes the ID for ReadViewID.
func (id ViewID) Write(w *wire.Writer) {
	w.Uint(id.Cluster)
	w.Uint(id.Epoch)
}

// ReadViewID decodes the ID of a view.
func ReadViewID(in *wire.Reader) ViewID { return ViewID{in.Uint(), in.Uint()} }

func writeHeader(w *wire.Writer, kind uint64, now clock.Instant, view ViewID) {
	w.Uint(kind)
	defer w.End(w.Begin())
	w.Instant(now)
	view.Write(w)
}

// readHeader reads what writeHeader wrote after the kind. sent is a time of the sender's clock.
func readHeader(in *wire.Reader) (sent clock.Instant, view ViewID) {
	defer in.End(in.Begin())
	return in.Instant(), ReadViewID(in)
}

func (e *encoder) partition(id int) {
	defer e.End(e.Begin())
	e.Uint(tagPartition)
	e.Int(int64(id))
}

func (e *encoder) drop(table string) {
	defer e.End(e.Begin())
	e.Uint(tagPartition)
	e.Int(drop)
	e.String(table)
}

// These values take the place of a partition's number. A newer release may use lower ones for new items.
const (
	offer = -1 // the receiver may reject the remaining items of the partition
	drop  = -2 // followed by the name of a table whose records in the partition are deleted
)

// end writes an end marker if it fits, and reports whether it did. A marker that is first in the message always fits.
// newest says that no member has newer records than the sender. lostAt is when the partition lost records, and is
// written as an age unless it is 0 (no loss) or unknown. h lists the views whose changes the records include.
func (e *encoder) end(newest bool, lostAt clock.Instant, h history, first bool) bool {
	start := e.Len()
	item := e.Begin()
	e.Uint(tagEnd)
	e.Bool(newest)
	if lostAt != 0 && lostAt != unknown {
		e.Duration(max(1, e.now.Sub(lostAt)))
	} else {
		e.Instant(lostAt)
	}
	h.write(&e.Writer, e.now)
	e.End(item)
	return first || e.fits(start)
}

// fits reports whether the bytes written since start fit into the message. If not, it removes them.
func (e *encoder) fits(start int) bool {
	if e.Len() <= e.capacity {
		return true
	}
	e.Truncate(start)
	e.capacity = 0
	return false
}

// record writes r if it fits. The first record of a message always fits.
func (e *encoder) record(r *Record) bool {
	start, first := e.Len(), !e.begun
	e.begun = true
	tag, known := e.tags[names{r.Table, r.Meter}]
	if !known {
		tag = tagRecord + uint64(len(e.tags))
		e.tags[names{r.Table, r.Meter}] = tag
	}
	item := e.Begin()
	e.Uint(tag)
	if !known {
		e.String(r.Table)
		e.String(r.Meter)
	}
	e.String(r.Key)
	e.Duration(e.now.Sub(r.Updated))
	e.Duration(min(r.Expires.Sub(r.Updated), maxAge))
	e.Blob(r.Data)
	e.End(item)
	return first || e.fits(start)
}

type decoder struct {
	*wire.Reader
	at    clock.Instant // the time that the ages are relative to
	names []names
}

// end reads what encoder.end wrote.
func (d *decoder) end() (newest bool, lostAt clock.Instant, h history) {
	newest = d.Bool()
	lostAt = d.Instant()
	if lostAt != 0 && lostAt != unknown {
		age := time.Duration(lostAt)
		lostAt = max(1, d.at.Add(-max(0, age)))
	}
	return newest && lostAt != unknown, lostAt, readHistory(d.Reader, d.at)
}

// record reads into r, which then points into the message.
func (d *decoder) record(tag uint64, r *Record) bool {
	i := tag - tagRecord
	if i == uint64(len(d.names)) {
		d.names = append(d.names, names{d.View(), d.View()})
	} else if i > uint64(len(d.names)) {
		d.Fail(errors.New("replica: record with an unknown tag"))
		return false
	}
	r.Table = d.names[i].table
	r.Meter = d.names[i].meter
	r.Key = d.View()
	r.Updated = max(1, d.at.Add(-max(0, d.Duration())))
	r.Expires = r.Updated.Add(min(max(0, d.Duration()), maxAge))
	r.Data = d.Blob()
	if len(r.Data) == 0 {
		d.Fail(errors.New("replica: a record without data"))
	}
	return d.Err() == nil
}
