//go:build unix

package client_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
)

// The pipe has one writer, so a second read would block for ever, and with it every call of the client.
func TestATokenFromAPipeIsReadOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	go os.WriteFile(path, []byte("piped\n"), 0o600)
	synctest.Test(t, func(t *testing.T) {
		l, d := newNetwork(t), &door{}
		l.serve("n1", d)
		for range 2 {
			c := l.client(client.Config{TokenFile: path, Retry: once}, "n1")
			d.change("piped")
			time.Sleep(2 * time.Minute) // a regular file would now be read again
			if err := take1(t.Context(), c).Err; err != nil {
				t.Errorf("with the token from the pipe: %v", err)
			}
			d.change("another") // and also after a rejection
			if err := take1(t.Context(), c).Err; err == nil || len(d.heard) != 1 {
				t.Errorf("got %v after sending %q, want one rejection", err, d.heard)
			}
		}
	})
}
