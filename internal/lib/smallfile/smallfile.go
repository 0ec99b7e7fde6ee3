// Package smallfile reads configuration and credentials, and rejects a file that is too large to be meant.
package smallfile

import (
	"fmt"
	"io"
	"os"
)

// MaxSize bounds the size of a file, in bytes. Ten thousand limits fit.
const MaxSize = 4 << 20

// Read reads a file of any kind. A pipe can be read only once.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadOpen(f)
}

// ReadOpen reads what is left of an open file.
func ReadOpen(f *os.File) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if err != nil {
		return nil, err
	}
	if len(data) > MaxSize {
		return nil, fmt.Errorf("%s is larger than %d MiB: is it the right file?", f.Name(), MaxSize>>20)
	}
	return data, nil
}
