package statefile

import (
	"errors"
	"os"
	"runtime"

	"github.com/gofrs/flock"
)

// errLocked means that another process holds a lock.
var errLocked = errors.New("jatah: locked")

// lockFile takes an exclusive lock, which the system releases when the process exits.
func lockFile(path string) (*flock.Flock, error) {
	lock := flock.New(path)
	locked, err := lock.TryLock()
	switch {
	case err != nil:
		return nil, err
	case !locked:
		return nil, errLocked
	case isUnlinked(lock):
		_ = lock.Close()
		return nil, errLocked
	}
	return lock, nil
}

// isUnlinked reports whether the previous holder removed the file after we opened it. Such a lock excludes nobody.
func isUnlinked(lock *flock.Flock) bool {
	opened, err := lock.Stat()
	if err != nil {
		return true
	}
	named, err := os.Stat(lock.Path())
	return err != nil || !os.SameFile(opened, named)
}

// syncDir makes a rename in the directory durable. Windows cannot sync directories.
func syncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
