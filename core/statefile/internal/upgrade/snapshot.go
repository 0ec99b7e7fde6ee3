package upgrade

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/jatah-io/jatah/internal/lib/wire"
)

const (
	snapshotVersion = 9 // of the result
	firstRecordTag  = 2
	tombstone       = "\x80"
)

type snapshotHeader struct {
	WrittenAt        int64
	Partitions, Seed uint64
	Private          bool
}

// record is the state of one key. Times are in nanoseconds.
type record struct {
	table, rule, key string
	age, life        int64 // since its last change, and from then until it expires
	data             []byte

	format  uint64 // the version of its snapshot
	updated int64  // when it was last changed, since 1970
	err     error  // set by a step
}

// rewriteSnapshot passes each record to change. It holds the records of only one partition at a time.
func rewriteSnapshot(payload *io.SectionReader, to io.Writer, change func(*record) bool) error {
	in := wire.NewStream(io.NewSectionReader(payload, 0, payload.Size()))
	format := in.Uint()
	if format == snapshotOfMeters || format == snapshotFlat {
		return rewriteWhole(payload, to, change)
	}
	if format < snapshotWithMarks || format > snapshotVersion {
		return fmt.Errorf("it has a snapshot of version %d, which this program cannot upgrade", format)
	}
	var header snapshotHeader
	in.Group(func(in *wire.Reader) {
		defer in.End(in.Begin())
		header = snapshotHeader{in.Int(), in.Uint(), in.Uint(), in.Bool()}
		spreadValues := format == snapshotWithMarks && in.Bool()
		if format <= snapshotWithRedis && !spreadValues {
			header.Partitions -= valuePartitions
		}
	})
	var out wire.Writer
	flush := func() {
		_, err := to.Write(out.Bytes())
		in.Fail(err)
		out.Reset()
	}
	out.Uint(snapshotVersion)
	out.Value(header)
	for range 2 { // the keys of owners and backups, and the shares of mode split
		for in.Bool() {
			var partition uint64
			var age int64
			var history []byte
			in.Group(func(in *wire.Reader) {
				defer in.End(in.Begin())
				partition, age, history = in.Uint(), in.Int(), slices.Clone(in.Unknown())
			})
			records, err := rewriteRecords(in.Blob(), format, header.WrittenAt-age, change)
			in.Fail(err)
			if ofValues := partition >= header.Partitions && len(records) == 0; !ofValues {
				writePartition(&out, partition, age, history, records)
			}
			flush()
		}
		out.Bool(false)
	}
	flush()
	return in.Err()
}

// rewriteWhole rewrites a snapshot of the formats that had no partitions, and so must fit into memory.
func rewriteWhole(payload io.Reader, to io.Writer, change func(*record) bool) error {
	data, err := io.ReadAll(payload)
	if err != nil {
		return err
	}
	var in wire.Reader
	if in.Reset(data); in.Uint() == snapshotOfMeters {
		data, err = rewriteMeters(&in)
	} else {
		data, err = rewriteFlat(&in, change)
	}
	if err == nil {
		_, err = to.Write(data)
	}
	return err
}

func writePartition(out *wire.Writer, partition uint64, age int64, history, records []byte) {
	out.Bool(true)
	head := out.Begin()
	out.Uint(partition)
	out.Int(age)
	out.Raw(history)
	out.End(head)
	out.Blob(records)
}

// rewriteRecords rewrites a list of records whose ages were true at the given time.
func rewriteRecords(list []byte, format uint64, at int64, change func(*record) bool) ([]byte, error) {
	var in wire.Reader
	var names [][2]string
	out := recordWriter{tags: map[[2]string]uint64{}}
	for in.Reset(list); in.More(); {
		var item wire.Outer
		if format != snapshotFlat {
			item = in.Begin()
		}
		i := in.Uint() - firstRecordTag
		if i == uint64(len(names)) {
			names = append(names, [2]string{in.View(), in.View()})
		} else if i > uint64(len(names)) {
			return nil, errors.New("a record has an unknown tag")
		}
		r := record{table: names[i][0], rule: names[i][1], key: in.View(), age: in.Int(), life: in.Int(), data: in.Blob()}
		if format != snapshotFlat {
			in.End(item)
		}
		r.format, r.updated = format, at-r.age
		if in.Err() == nil && change(&r) {
			out.write(&r)
		}
		in.Fail(r.err)
	}
	return out.Bytes(), in.Err()
}

type recordWriter struct {
	wire.Writer
	tags map[[2]string]uint64
}

func (w *recordWriter) write(r *record) {
	defer w.End(w.Begin())
	names := [2]string{r.table, r.rule}
	if tag, known := w.tags[names]; known {
		w.Uint(tag)
	} else {
		w.tags[names] = firstRecordTag + uint64(len(w.tags))
		w.Uint(w.tags[names])
		w.String(r.table)
		w.String(r.rule)
	}
	w.String(r.key)
	w.Int(r.age)
	w.Int(r.life)
	w.Blob(r.data)
}
