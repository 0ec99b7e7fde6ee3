package replicated

import (
	"bytes"
	"math"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/golden"
)

var keptRecords = []record{
	{Name: "api", Version: 1, Origin: 2, Value: []byte("value"), Expires: 1 << 40, Shadows: true},
	{Name: "old", Version: 3, Origin: 4, Deleted: true},
}

func TestGoldenOfTheRegister(t *testing.T) {
	now := encodeRecords([]*record{&keptRecords[0], &keptRecords[1]})
	golden.Both(t, "records", now, keptRecords, func(b []byte) ([]record, error) {
		list, err := decodeRecords(b)
		for i := range list {
			list[i].Later = nil
		}
		return list, err
	})
	golden.Value(t, "record-sums", []uint64{keptRecords[0].hash(), uint64(shardOf("api")), groups, perGroup})
	golden.Value(t, "pull-answer", pullResponse{Sums: []shardSum{{Shard: 1, Sum: 2}}})
	golden.Value(t, "page-query", pageQuery{Shards: []int{1, 2}, After: "api"})
	golden.Value(t, "page", page{Records: []byte("records"), Last: "api"})
}

func TestGoldenOfARecordWithParts(t *testing.T) {
	want := []record{{Name: "#a", Version: 6, Origin: 7, Value: []byte("value"), Stamps: []stamp{{5, 1}, {3, 2}}}}
	golden.Both(t, "records-parts", encodeRecords([]*record{&want[0]}), want, func(b []byte) ([]record, error) {
		list, err := decodeRecords(b)
		for i := range list {
			list[i].Later = nil
		}
		return list, err
	})
}

// A node that knows no stamps keeps them as unknown fields, so they must fit there.
func TestTheLargestStampsFitAnUnknownField(t *testing.T) {
	largest := stamp{math.MaxUint64, math.MaxUint64}
	if size := len(wire.Marshal([]stamp{largest, largest})); size > maxLater {
		t.Errorf("they take %d bytes", size)
	}
}

func TestRegisterPreservesUnknownFields(t *testing.T) {
	later := golden.Later(encodeRecords([]*record{&keptRecords[0]}))
	r := New(nil)
	restore(t, r, later)
	if got := r.Encode(); !bytes.Equal(got, later) {
		t.Errorf("%+q goes on as %+q", later, got)
	}
}
