package replica

import (
	"bytes"
	"errors"
	"math"
	"sync"

	"github.com/jatah-io/jatah/internal/wire"
)

// Kind is the first field of a message for Store.Receive.
const Kind = 'R'

// Messages and files are rows of items. Each item begins with a tag.
const (
	tagPartition = iota // the number of the partition that the next items belong to
	tagEnd              // the receiver has all records of the partition now
	tagRecord           // and above: a record. The tag numbers its table and rule, which follow at their first use.
)

// longest bounds ages and lifetimes, so that sums of times cannot overflow.
const longest = math.MaxInt64 / 2

type names struct{ table, rule string }

// encoder writes records with ages instead of times, because clocks differ.
type encoder struct {
	wire.Writer
	now  int64
	room int // bytes
	tags map[names]uint64
}

var encoders = sync.Pool{New: func() any { return &encoder{tags: map[names]uint64{}} }}

func newEncoder(now int64, size int) *encoder {
	const spare = 20 // for a tagPartition and a tagEnd
	e := encoders.Get().(*encoder)
	e.Reset()
	clear(e.tags)
	e.now, e.room = now, size-spare
	return e
}

func (e *encoder) full() bool { return e.Len() >= e.room }

func (e *encoder) header(t TableID) {
	e.Uint(Kind)
	e.Int(e.now)
	e.Uint(t.Cluster)
	e.Uint(t.Version)
}

func (e *encoder) partition(id int) {
	e.Uint(tagPartition)
	e.Uint(uint64(id))
}

func (e *encoder) end(newest bool, lostAt int64) {
	e.Uint(tagEnd)
	e.Bool(newest)
	if lostAt != 0 && lostAt != unknown {
		lostAt = max(1, e.now-lostAt)
	}
	e.Int(lostAt)
}

// record writes r if it fits. The first record of a message always fits.
func (e *encoder) record(r *Record) bool {
	start, first := e.Len(), len(e.tags) == 0
	tag, known := e.tags[names{r.Table, r.Rule}]
	if !known {
		tag = tagRecord + uint64(len(e.tags))
		e.tags[names{r.Table, r.Rule}] = tag
	}
	e.Uint(tag)
	if !known {
		e.String(r.Table)
		e.String(r.Rule)
	}
	e.String(r.Key)
	e.Int(e.now - r.Updated)
	e.Int(min(r.Expires-r.Updated, longest))
	e.Blob(r.Data)
	if e.Len() > e.room && !first {
		e.Truncate(start)
		e.room = 0
		return false
	}
	return true
}

type decoder struct {
	*wire.Reader
	at    int64 // when the ages were true
	names []names
}

func (d *decoder) end() (newest bool, lostAt int64) {
	if newest, lostAt = d.Bool(), d.Int(); lostAt != 0 && lostAt != unknown {
		lostAt = max(1, d.at-max(0, lostAt))
	}
	return newest && lostAt != unknown, lostAt
}

// record reads into r, which then points into the message.
func (d *decoder) record(tag uint64, r *Record) bool {
	i := tag - tagRecord
	if i == uint64(len(d.names)) {
		d.names = append(d.names, names{d.View(), d.View()})
	} else if i > uint64(len(d.names)) {
		d.Fail(errors.New("replica: a record of no table"))
		return false
	}
	r.Table, r.Rule, r.Key = d.names[i].table, d.names[i].rule, d.View()
	r.Updated = max(1, d.at-max(0, d.Int()))
	r.Expires = r.Updated + min(max(0, d.Int()), longest)
	if r.Data = d.Blob(); len(r.Data) == 0 {
		d.Fail(errors.New("replica: a record without data"))
	}
	return d.Err() == nil
}

// Save returns the records for a state file. It locks one partition at a time, so requests go on.
func (s *Store) Save(now int64, backups bool) []byte {
	e := newEncoder(now, math.MaxInt)
	pieces := make([][]byte, len(s.parts)) // one large buffer would grow while a partition is locked
	for i := range s.parts {
		p, _ := s.Lock(i, now)
		if backups || p.owned || p.handing {
			p.Each(func(r *Record) {
				if r.Expires > now || s.cfg.Contents.Expires(now, r) > now {
					e.record(r)
				}
			})
		}
		p.Unlock()
		pieces[i] = bytes.Clone(e.Bytes())
		e.Reset()
	}
	return bytes.Join(pieces, nil)
}

// Read calls f for each record that Save wrote at the time at.
func Read(saved []byte, at int64, f func(*Record)) error {
	d := decoder{Reader: new(wire.Reader), at: at}
	var r Record
	for d.Reset(saved); d.More() && d.record(d.Uint(), &r); {
		f(&r)
	}
	return d.Err()
}

// Restore takes in a record of a state file, before the first Adopt. The record then goes to the owner of its key.
func (s *Store) Restore(now int64, partition int, r *Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, _ := s.Lock(partition, now)
	defer p.Unlock()
	p.handing, p.since = !p.owned, now
	s.put(p, now, r, new(Record))
}
