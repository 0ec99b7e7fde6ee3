package replica

import (
	"bytes"
	"slices"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/golden"
)

var keptHistory = history{{cluster: 1, from: 2, to: position{3, 4}, since: hour - 6, until: hour - 5}}

// keptRecord is a record as trio.put writes it.
func keptRecord(key string) *Record {
	return &Record{Table: "sets", Key: key, Meter: "letters", Updated: hour, Expires: 2 * hour, Data: []byte("x")}
}

func TestGoldenOfChanges(t *testing.T) {
	e := newUnboundedEncoder(hour + 7)
	writeHeader(&e.Writer, Kind, hour+7, ViewID{1, 1})
	e.partition(0)
	e.drop("old")
	e.record(keptRecord("0"))
	e.partition(offer)
	e.record(keptRecord("3"))
	e.end(true, hour-8, keptHistory, true)
	golden.Written(t, "changes", e.Bytes())

	old := golden.Bytes(t, "changes", e.Bytes())
	newItem := wire.Marshal(struct{ Tag, ID, More int }{tagPartition, drop - 1, 9})
	for _, msg := range [][]byte{old, golden.Later(e.Bytes()), slices.Concat(old, newItem)} {
		c := newTrio(t)
		var in wire.Reader
		in.Reset(msg[1:])
		reply := c.stores["b"].Receive(hour+7, "a", &in)
		if v, _ := readReply(reply); v != accepted {
			t.Errorf("%+q is not taken: %v", msg, in.Err())
		}
		c.has("b", 2, "x", false)
	}
}

func TestGoldenOfAnOpenedSpan(t *testing.T) {
	h := history{{cluster: 1, from: 2, to: position{3, 4}, since: hour - 9, until: hour - 5, opened: hour - 8}}
	golden.Fields(t, "opened-span", h, func(w *wire.Writer) { h.write(w, hour) },
		func(in *wire.Reader) history { return readHistory(in, hour) })
}

func TestGoldenOfReplies(t *testing.T) {
	golden.Value(t, "results", []result{failed, accepted, nothingNew, noCapacity})
	golden.Both(t, "reply", accepted.reply(5, 6), []int{int(accepted), 5, 6}, func(b []byte) ([]int, error) {
		v, rejected := readReply(b)
		return append([]int{int(v)}, rejected...), nil
	})
}

func TestGoldenOfSnapshots(t *testing.T) {
	e := newUnboundedEncoder(hour)
	e.record(keptRecord("2"))
	c := Snapshot{partition: 2, history: keptHistory, at: hour, records: e.Bytes()}
	write := func(w *wire.Writer) {
		c.write(w, hour+7)
		w.Bool(false)
	}
	type unpacked struct {
		Snapshot
		all []Record
	}
	want := unpacked{Snapshot{partition: 2, history: keptHistory, at: hour}, []Record{*keptRecord("2")}}
	golden.Fields(t, "snapshots", want, write, func(in *wire.Reader) (got unpacked) {
		file := File{In: wire.NewStream(bytes.NewReader(in.Unknown())), At: hour + 7, Partitions: partitions}
		for got.Snapshot = range file.Snapshots {
			got.records = bytes.Clone(got.records)
			in.Fail(got.each(func(r *Record) { got.all = append(got.all, *r) }))
		}
		in.Reset(nil)
		in.Fail(file.In.Err())
		got.records = nil
		return got
	})

	s := newTrio(t).stores["b"]
	s.cfg.Send = func(_ string, msg []byte, _ bool, _ func([]byte)) {
		golden.Written(t, "fragment", bytes.Clone(msg))
	}
	s.packFragment(&s.parts[2], &restored{Snapshot: c, delivery: sending}, hour+7)()
}
