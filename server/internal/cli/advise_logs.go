package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"

	"github.com/jatah-io/jatah/server/internal/advise/accesslog"
)

// pipedLog returns the name - if a log comes through standard input. A terminal is no log. An empty pipe is none
// either, because many programs give one to each command that they start.
func pipedLog(ctx context.Context, stdin *bufio.Reader) (names []string, err error) {
	info, err := os.Stdin.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice != 0 {
		return nil, err
	}
	peeked := make(chan error, 1)
	go func() {
		_, err := stdin.Peek(1)
		peeked <- err
	}()
	select {
	case <-ctx.Done():
		return nil, errInterrupted
	case err := <-peeked:
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		return []string{"-"}, err
	}
}

// logFiles are the open logs of jatah advise.
type logFiles struct {
	stdin   io.Reader // os.Stdin, with the bytes that pipedLog has seen
	sources []accesslog.Source
	files   []*os.File
	infos   []os.FileInfo

	size    int64 // bytes of all files
	hasPipe bool  // then size is not the whole
	read    byteCounter
}

// byteCounter counts what is written to it. It is safe for concurrent use.
type byteCounter struct{ atomic.Int64 }

// Write implements io.Writer.
func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// open adds a log. The name - is standard input.
func (l *logFiles) open(name string) (err error) {
	file, reader := os.Stdin, l.stdin
	if name == "-" {
		name = "standard input"
	} else {
		file, err = os.Open(name)
		if err != nil {
			return err
		}
		l.files = append(l.files, file)
		reader = file
	}
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return usagef("%s is a directory: name the logs in it", name)
	}
	for i, other := range l.infos {
		if os.SameFile(info, other) {
			return usagef("%s and %s are the same log, so each request would count twice", l.sources[i].Name, name)
		}
	}
	l.infos = append(l.infos, info)
	l.sources = append(l.sources, accesslog.Source{Name: name, Reader: io.TeeReader(reader, &l.read)})
	l.size += info.Size()
	l.hasPipe = l.hasPipe || !info.Mode().IsRegular()
	return nil
}

func (l *logFiles) close() {
	for _, file := range l.files {
		file.Close()
	}
}

// progress returns a bar, or only a counter if the size is unknown.
func (l *logFiles) progress() string {
	const (
		width    = 30
		megabyte = 1e6
	)
	read := l.read.Load()
	switch {
	case l.hasPipe:
		return fmt.Sprintf("read %.1f MB", float64(read)/megabyte)
	case read >= l.size: // a log may grow while it is read
		return "replaying the requests"
	}
	bar := strings.Repeat("#", int(width*read/l.size))
	return fmt.Sprintf("reading [%-*s] %d%% of %.1f MB", width, bar, 100*read/l.size, float64(l.size)/megabyte)
}
