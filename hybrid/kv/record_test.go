package kv

import (
	"testing"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
)

const now = int64(1e18)

// These bytes are in state files, so their meaning must not change.
var storedRecords = map[string]Record{
	"\x02\x06\x14abc":    {Exists: true, Tag: 2, Data: []byte("abc"), Expires: now/ms + 10, version: 3},
	"\x00\x02\x017":      {Exists: true, Data: []byte("7"), version: 1},
	"\x40\x04":           {version: 2},
	"\x80\x02\x01\x06ne": {version: 1}, // cut off

	"\x80\x02\x01\x06new7": {Exists: true, Data: []byte("7"), version: 1}, // with fields of a later version
}

func TestRecordsOfStateFiles(t *testing.T) {
	for data, want := range storedRecords {
		var got Record
		got.decode(&replica.Record{Updated: now, Data: []byte(data)}, now)
		if got.Exists != want.Exists || string(got.encode(nil, now)) != string(want.encode(nil, now)) {
			t.Errorf("%q is %+v, want %+v", data, got, want)
		}
	}
}

// No bytes in a record may stop a node.
func FuzzRecords(f *testing.F) {
	for data := range storedRecords {
		f.Add([]byte(data))
	}
	f.Fuzz(func(_ *testing.T, data []byte) {
		if len(data) == 0 { // a store takes no record without data
			return
		}
		stored := &replica.Record{Updated: now, Data: data}
		var r Record
		r.decode(stored, now)
		r.encode(nil, now)
		Merge(stored, stored)
	})
}
