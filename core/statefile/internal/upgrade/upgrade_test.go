package upgrade

import (
	"bytes"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// No payload makes an upgrade panic. The tests of server/internal/daemon check what the upgrades of real files contain.
func FuzzUpgrade(f *testing.F) {
	paths, _ := filepath.Glob("../../../../server/internal/daemon/testdata/v[234]*/state/n1/*")
	if len(paths) == 0 {
		f.Fatal("no files of former releases")
	}
	for _, path := range paths {
		file, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		if _, payload, _ := bytes.Cut(file[:len(file)-sha256.Size], []byte("\n")); len(payload) < 4096 {
			f.Add(payload)
		}
	}
	f.Fuzz(func(_ *testing.T, payload []byte) {
		for version := 1; version <= 4; version++ {
			_ = State(version, io.NewSectionReader(bytes.NewReader(payload), 0, int64(len(payload))), io.Discard, Losses{})
			_, _ = Limits(version, false, [][]byte{payload}, Losses{})
		}
	})
}

func TestARecordWithAnUnknownTagIsAnError(t *testing.T) {
	var list wire.Writer
	list.Uint(firstRecordTag + 1)
	if _, err := rewriteRecords(list.Bytes(), snapshotFlat, 0, func(*record) bool { return true }); err == nil {
		t.Error("the list was accepted")
	}
}

func TestAnUnusedWindowStaysEmpty(t *testing.T) {
	expect.Equal(t, "bytes", len(addTimeLeft(nil, time.Minute, false, 0)), 0)
}
