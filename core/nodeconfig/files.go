package nodeconfig

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/jatah-io/jatah/internal/lib/smallfile"
)

// ReadFile reads a regular file. It rejects other files, because a pipe may block for ever.
func ReadFile(path string) ([]byte, error) {
	// Without O_NONBLOCK, opening a pipe blocks until it has a writer. A pipe may replace the file at any time, so
	// check the type after opening.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "read", Path: path, Err: errIrregular}
	}
	return smallfile.ReadOpen(f)
}

var errIrregular = errors.New("it is not a regular file; only the configuration may be a pipe, and only at startup")
