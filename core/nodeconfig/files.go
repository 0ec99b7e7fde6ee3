package nodeconfig

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// MaxFile bounds the size of a configuration file. Ten thousand limits fit.
const MaxFile = 4 << 20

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
	return readBounded(f, path)
}

var errIrregular = errors.New("it is not a regular file; only the configuration may be a pipe, and only at startup")

// ReadStream reads a file of any kind, once.
func ReadStream(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readBounded(f, path)
}

func readBounded(f *os.File, path string) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	if err != nil {
		return nil, err
	}
	if len(data) > MaxFile {
		return nil, fmt.Errorf("%s is larger than %d MiB: is it the right file?", path, MaxFile>>20)
	}
	return data, nil
}
