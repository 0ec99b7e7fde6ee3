// Package keylog sums up what has happened to each key, and writes the sums to a logger.
//
// Each amount that is added appears in exactly one record. The package has no clock, and holds no lock of its own while
// it calls the logger, so a slow logger delays only the caller of Flush.
package keylog

import (
	"context"
	"hash/maphash"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/keys"
)

// A Log holds MaxRecords records between two flushes. A record counts once more for each keyBytes of its key, so that
// long keys take no more memory. Further keys are summed in one record for each Subject.Group.
const (
	MaxRecords = 100_000
	keyBytes   = 128
)

// Subject is a limit under one quota.
type Subject struct {
	Group            string // stands for Limit once the log is full; callers must not be able to invent groups
	Limit            string
	Quota, Plan      string
	Override, DryRun bool
}

// recordID identifies a record.
type recordID struct {
	subject    unique.Handle[Subject]
	key, cause string
}

// Sums are the numbers of a record, in the order of the names that New has received.
type Sums [3]int64

type record struct {
	sums        Sums
	first, last clock.Instant
}

// add merges another record into r. The sums saturate, because callers choose the amounts.
func (r *record) add(other *record) {
	for i, n := range other.sums {
		r.sums[i] += min(n, math.MaxInt64-max(0, r.sums[i]))
	}
	r.first, r.last = min(r.first, other.first), max(r.last, other.last)
}

// Log collects the records of one kind. It is safe for concurrent use.
type Log struct {
	logger  *slog.Logger
	message string
	names   []string
	seed    maphash.Seed
	size    atomic.Int64 // of all shards
	closed  atomic.Bool
	shards  [32]shard
}

type shard struct {
	mu sync.Mutex
	table
	_ [32]byte // fills the cache line
}

type table struct {
	records map[recordID]*record
	others  map[string]*record // by Subject.Group
	size    int64              // in the unit of MaxRecords
}

// New returns a Log whose records have a message, and up to three sums with the given names.
func New(logger *slog.Logger, message string, names ...string) *Log {
	return &Log{logger: logger, message: message, names: names, seed: maphash.MakeSeed()}
}

// Add adds amounts to the record of a key. cause is that of a denial, or "". After Close, Add writes at once.
func (l *Log) Add(subject unique.Handle[Subject], key, cause string, amounts Sums, now clock.Instant) {
	s := &l.shards[maphash.String(l.seed, key)%uint64(len(l.shards))]
	s.mu.Lock()
	r := s.records[recordID{subject, key, cause}]
	if r == nil {
		r = l.open(&s.table, subject, key, cause, now)
	}
	r.add(&record{amounts, now, now})
	s.mu.Unlock()
	if l.closed.Load() {
		l.Flush(math.MaxInt64)
	}
}

// open returns a new record, or that of the group if the log is full.
func (l *Log) open(t *table, subject unique.Handle[Subject], key, cause string, now clock.Instant) *record {
	if t.records == nil {
		t.records, t.others = map[recordID]*record{}, map[string]*record{}
	}
	if size := int64(1 + len(key)/keyBytes); l.size.Load()+size <= MaxRecords {
		l.size.Add(size)
		t.size += size
		r := &record{first: now}
		t.records[recordID{subject, strings.Clone(key), cause}] = r // the key may be part of a large request
		return r
	}
	group := subject.Value().Group
	if t.others[group] == nil {
		t.others[group] = &record{first: now}
	}
	return t.others[group]
}

// Flush writes and removes all records. It shows no time after latest. So a flush at the end of a minute keeps in that
// minute what was counted only just afterwards.
func (l *Log) Flush(latest clock.Instant) {
	var tables [len(l.shards)]table
	for i := range l.shards { // all shards first, because writing takes time
		s := &l.shards[i]
		s.mu.Lock()
		tables[i], s.table = s.table, table{}
		s.mu.Unlock()
		l.size.Add(-tables[i].size)
	}
	others := map[string]*record{}
	for _, t := range tables {
		for id, r := range t.records {
			l.write(id.attrs(), r, latest)
		}
		for group, r := range t.others {
			if sum := others[group]; sum != nil {
				r.add(sum)
			}
			others[group] = r
		}
	}
	for group, r := range others {
		l.write([]slog.Attr{slog.String("limit", group), slog.Bool("other_keys", true)}, r, latest)
	}
}

// Close writes the remaining records.
func (l *Log) Close() {
	l.closed.Store(true)
	l.Flush(math.MaxInt64)
}

func (l *Log) write(attrs []slog.Attr, r *record, latest clock.Instant) {
	for i, name := range l.names {
		attrs = append(attrs, slog.Int64(name, r.sums[i]))
	}
	second := func(t clock.Instant) time.Time { return min(t, latest).Time().UTC().Truncate(time.Second) }
	attrs = append(attrs, slog.Time("first", second(r.first)), slog.Time("last", second(r.last)))
	l.logger.LogAttrs(context.Background(), slog.LevelInfo, l.message, attrs...)
}

// attrs describes the key and its quota. The key is whole, and the handlers of slog escape it.
func (id recordID) attrs() []slog.Attr {
	s, key := id.subject.Value(), slog.String("key", id.key)
	if parts := keys.Split(id.key); len(parts) > 1 {
		key = slog.Any("key", parts)
	}
	attrs := []slog.Attr{slog.String("limit", s.Limit), key, slog.String("quota", s.Quota)}
	if s.Plan != "" {
		attrs = append(attrs, slog.String("plan", s.Plan))
	}
	if s.Override {
		attrs = append(attrs, slog.Bool("override", true))
	}
	if s.DryRun {
		attrs = append(attrs, slog.Bool("dry_run", true))
	}
	if id.cause != "" {
		attrs = append(attrs, slog.String("cause", id.cause))
	}
	return attrs
}
