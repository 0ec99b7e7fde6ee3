// Package watch reports that files may have changed.
//
// It watches the directory of a file, and the directory of each link on the way to it. So it notices a file that is
// overwritten, renamed or recreated. It also notices a switched link, as in a mounted config map.
//
// A report may be false, and network file systems report nothing. So compare the content, and also poll.
package watch

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/fsnotify/fsnotify"
)

// Watcher watches files. Made by [New]; Watch must not be called by several goroutines at once.
type Watcher struct {
	fs      *fsnotify.Watcher
	armed   map[string]os.FileInfo // the directories, as they were when their watch began
	changed chan struct{}
	done    chan struct{}
}

// New returns a watcher without any paths. It fails if the system has no watches left.
func New() (*Watcher, error) {
	fs, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, err
	}
	w := &Watcher{fs: fs, armed: map[string]os.FileInfo{}, changed: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run()
	return w, nil
}

// Changed returns a channel that receives a value after a change. The channel is never closed.
func (w *Watcher) Changed() <-chan struct{} { return w.changed }

// Close ends the watch.
func (w *Watcher) Close() error {
	err := w.fs.Close()
	<-w.done
	return err
}

func (w *Watcher) run() {
	defer close(w.done)
	for {
		select {
		case _, ok := <-w.fs.Events:
			if !ok {
				return
			}
		case _, ok := <-w.fs.Errors: // events were lost
			if !ok {
				return
			}
		}
		select {
		case w.changed <- struct{}{}:
		default:
		}
	}
}

// Watch replaces the set of watched files and directories. They need not exist. Call it again after each change,
// because links may lead elsewhere. Read the files afterwards, because a change during the call may be missed. Watch
// returns the first error, and still watches the other directories.
func (w *Watcher) Watch(paths []string) error {
	want := map[string]bool{}
	for _, path := range paths {
		for _, dir := range directories(path) {
			want[dir] = true
		}
	}
	watched := map[string]bool{}
	for _, dir := range w.fs.WatchList() {
		if watched[dir] = true; !want[dir] {
			w.drop(dir)
		}
	}
	var first error
	for dir := range want {
		info, err := os.Stat(dir)
		if err == nil {
			if watched[dir] && os.SameFile(info, w.armed[dir]) {
				continue
			}
			if watched[dir] { // the watched directory was renamed
				w.drop(dir)
			}
			w.armed[dir] = info
			err = w.fs.Add(dir)
		}
		if err != nil && !os.IsNotExist(err) && first == nil {
			first = err
		}
	}
	return first
}

func (w *Watcher) drop(dir string) {
	_ = w.fs.Remove(dir) // it may have gone by itself
	delete(w.armed, dir)
}

// mostLinks bounds the links on the way to a file, so that a cycle ends.
const mostLinks = 40

// directories returns the existing directories in which a change can affect the path.
func directories(path string) (dirs []string) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil
	}
	volume := filepath.VolumeName(path)
	root := volume + string(filepath.Separator)
	at, rest := root, split(path[len(volume):])
	for links := 0; len(rest) > 0; {
		next := filepath.Join(at, rest[0])
		info, err := os.Lstat(next)
		switch {
		case err != nil:
			return append(dirs, at)
		case info.Mode()&os.ModeSymlink != 0:
			target, err := os.Readlink(next)
			if links++; err != nil || links > mostLinks {
				return append(dirs, at)
			}
			dirs = append(dirs, at)
			if filepath.IsAbs(target) {
				volume = filepath.VolumeName(target)
				at, target = volume+string(filepath.Separator), target[len(volume):]
			}
			rest = append(split(target), rest[1:]...)
		case len(rest) == 1 && info.IsDir(): // the directory or its files may be replaced
			return append(dirs, at, next)
		case len(rest) == 1:
			return append(dirs, at)
		default:
			at, rest = next, rest[1:]
		}
	}
	return append(dirs, at)
}

// split returns the elements of a path. It keeps "..", whose meaning depends on the links before it.
func split(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return os.IsPathSeparator(uint8(r)) && r < 128 })
}
