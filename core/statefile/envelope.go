package statefile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/jatah-io/jatah/core/statefile/internal/upgrade"
)

const (
	stateFormat     = "jatah state"
	stateVersion    = 5
	stateHeaderSize = 4096 // at most
)

// stateHeader is the first line of a file.
type stateHeader struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
	Alone   bool   `json:"alone,omitempty"`
	Address string `json:"address,omitempty"` // of the node's HTTP port; see IsTaken
	Written string `json:"written"`           // orders files; the snapshot has its own time
	Size    int    `json:"size,omitempty"`    // bytes of the payload, if frames may follow the checksum
}

// The errors about a file end with what the operator can do to keep its contents.
var (
	errDamaged      = errors.New("restore it from a backup")
	errOtherVersion = errors.New("run the release that wrote it")
	errOtherCluster = errors.New("change Cluster (cluster.name) back")
)

// readHeader returns the header of a file and its length. The header is zero if it is invalid.
func readHeader(r io.ReaderAt) (h stateHeader, length int64) {
	line, err := bufio.NewReaderSize(io.NewSectionReader(r, 0, stateHeaderSize), stateHeaderSize).ReadSlice('\n')
	if err != nil || json.Unmarshal(line, &h) != nil {
		return stateHeader{}, 0
	}
	return h, int64(len(line))
}

// check returns an error unless a node that writes the header own can read a file with the header h. The name of the
// node may differ, because nodes take over each other's files.
func (h stateHeader) check(own stateHeader) error {
	switch {
	case h.Format != own.Format:
		return fmt.Errorf("its header is invalid; %w", errDamaged)
	case h.Version != own.Version && !h.isFormer():
		return fmt.Errorf("its format is version %d, and this program writes version %d; %w", h.Version, own.Version,
			errOtherVersion)
	case h.Cluster != own.Cluster:
		return fmt.Errorf("it belongs to the cluster %q, and this node to %q; %w", h.Cluster, own.Cluster,
			errOtherCluster)
	}
	return nil
}

// isFormer reports whether the file has a format that package upgrade reads.
func (h stateHeader) isFormer() bool {
	if h.Format == limitsFormat {
		return upgrade.ReadsLimits(h.Version)
	}
	return upgrade.ReadsState(h.Version)
}

// envelope is a file whose checksum is right.
type envelope struct {
	stateHeader
	whole, payload, frames *io.SectionReader
}

// openEnvelope checks a file for a node that writes the header own, without holding the file in memory.
func openEnvelope(file *io.SectionReader, own stateHeader) (envelope, error) {
	h, start := readHeader(file)
	if err := h.check(own); err != nil {
		return envelope{}, err
	}
	size := file.Size() - start - sha256.Size
	if size < 0 {
		return envelope{}, fmt.Errorf("it is truncated; %w", errDamaged)
	}
	if h.Size > 0 {
		size = min(size, int64(h.Size))
	}
	end := start + size
	sum, stored := sha256.New(), make([]byte, sha256.Size)
	_, readErr := io.Copy(sum, io.NewSectionReader(file, 0, end))
	_, sumErr := file.ReadAt(stored, end)
	if err := errors.Join(readErr, sumErr); err != nil {
		return envelope{}, notReadable(err)
	}
	if !bytes.Equal(sum.Sum(nil), stored) {
		return envelope{}, fmt.Errorf("its checksum is wrong; %w", errDamaged)
	}
	end += sha256.Size
	return envelope{h, file, io.NewSectionReader(file, start, size), io.NewSectionReader(file, end, file.Size()-end)}, nil
}

// writeWithChecksum writes a file with a header, the payload and their checksum.
func writeWithChecksum(path string, h stateHeader, now time.Time, payload func(io.Writer) error) error {
	h.Written = now.UTC().Format(time.RFC3339Nano)
	line, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return replaceFile(path, func(f io.Writer) error {
		sum := sha256.New()
		w := bufio.NewWriterSize(io.MultiWriter(f, sum), 64<<10)
		_, _ = w.Write(append(line, '\n')) // Flush returns the error
		if err := payload(w); err != nil {
			return err
		}
		if err := w.Flush(); err != nil {
			return err
		}
		_, err := f.Write(sum.Sum(nil))
		return err
	})
}

// replaceFile replaces a file atomically, even if the machine stops meanwhile.
func replaceFile(path string, write func(io.Writer) error) error {
	tmp := path + ".tmp"
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp))
	}
	return syncDir(filepath.Dir(path))
}
