package statefile

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"
)

// An orphan is a state file of this cluster whose node does not run. A node takes an orphan over in three steps.
// It renames the file to NODE@RANDOM.state, so that its own lock covers the file. It reads the file.
// It removes the file after its own next write. A crash between the steps leaves an orphan again.
//
// If a node has found its own file, the other nodes probably return under their names too. They need their files
// for their shares of mode split. So at first that node only reads the orphans.

const (
	// orphanDelay is how long after its start a node takes over the orphans that are left.
	orphanDelay = time.Minute
	// orphanPoll is how often a node looks whether the records of an orphan have reached their owners.
	orphanPoll = 10 * time.Millisecond
	// orphanTimeout bounds the wait for that, for each orphan.
	orphanTimeout = 30 * time.Second
	// lockRetries is how often a node tries to get its own lock, with orphanPoll between two tries.
	lockRetries = 50
)

// stateFile is a file in the directory that may be an orphan.
type stateFile struct {
	path    string
	holder  string // the path of the files of the node that has it, without a suffix
	header  stateHeader
	written time.Time
}

// Ready is closed when the node has read the files that it starts with, and their records have reached their owners.
func (d *Dir) Ready() <-chan struct{} { return d.ready }

// takeFirstOrphans takes the orphans over that the node needs before it joins. In a cluster that is one file for a node
// with a new name. The node would grow beyond its size if it read all files before their keys can go to other nodes.
func (d *Dir) takeFirstOrphans() {
	needsFile := d.hasNewName
	for _, f := range d.otherFiles() {
		// A node with seeds gets the keys of a running predecessor over the network.
		if d.hasNewName && !d.cfg.HasSeeds && d.inUse(f) {
			d.cfg.Logger.Warn("another running node holds a state file, so this node starts without that usage; "+
				"stop a node before you start its replacement, or join the two in a cluster",
				"file", f.path, "held_by", f.header.Node)
			continue
		}
		replacesCluster := d.cfg.Alone && d.hasNewName && !f.header.Alone
		interrupted := d.cfg.Alone && d.holds(f)
		wanted := needsFile || replacesCluster || interrupted
		if !wanted {
			continue
		}
		if taken := d.takeOver(f); taken {
			needsFile = false
		}
	}
	if d.cfg.Alone {
		close(d.ready)
	}
}

// runOrphans takes the other orphans over, once the node is a member.
func (d *Dir) runOrphans() {
	select {
	case <-d.stop:
		return
	case <-d.cfg.Engine.Ready():
	}
	if d.hasNewName {
		d.eachOrphan(d.takeOver)
	} else {
		d.eachOrphan(d.readInPlace)
	}
	close(d.ready)
	for d.sleep(orphanDelay) {
		if d.eachOrphan(d.takeOver) {
			return
		}
	}
}

// eachOrphan reads one orphan after the other. It returns false if it must stop early, as when owners are full.
func (d *Dir) eachOrphan(read func(stateFile) bool) (done bool) {
	taken := false
	for _, f := range d.otherFiles() {
		if d.inUse(f) {
			continue
		}
		if !d.awaitOwners() {
			return false
		}
		if !d.await(d.cfg.Engine.CanRestore) {
			return false
		}
		if read(f) {
			taken = true
			d.cfg.Restored()
		}
	}
	if !taken {
		return true
	}
	return d.awaitOwners()
}

// awaitOwners waits until the records that were read have reached their owners, and says whether all have.
func (d *Dir) awaitOwners() bool {
	var moving, waiting bool
	arrived := d.await(func() bool {
		moving, waiting = d.cfg.Engine.Restoring()
		return !moving
	})
	return arrived && !waiting
}

// await waits until done returns true. It returns false after orphanTimeout, or if the node stops.
func (d *Dir) await(done func() bool) bool {
	deadline := time.Now().Add(orphanTimeout)
	for !done() {
		if !time.Now().Before(deadline) {
			return false
		}
		if running := d.sleep(orphanPoll); !running {
			return false
		}
	}
	return true
}

// sleep returns false if the node stops meanwhile.
func (d *Dir) sleep(duration time.Duration) bool {
	select {
	case <-d.stop:
		return false
	case <-time.After(duration):
		return true
	}
}

// otherFiles lists the state files of this cluster that the node has not read, the newest first.
func (d *Dir) otherFiles() (files []stateFile) {
	entries, err := os.ReadDir(d.cfg.Dir)
	if err != nil {
		d.cfg.Logger.Warn("cannot look for the state files of former nodes", "err", err)
	}
	d.writing.Lock()
	defer d.writing.Unlock()
	for _, e := range entries {
		name, isState := strings.CutSuffix(e.Name(), ".state")
		holder, _, _ := strings.Cut(name, "@")
		f := stateFile{path: filepath.Join(d.cfg.Dir, e.Name()), holder: filepath.Join(d.cfg.Dir, holder)}
		alreadyRead := f.path == d.path || slices.Contains(d.merged, f.path)
		if !isState || !e.Type().IsRegular() || alreadyRead {
			continue
		}
		f.header = peekHeader(f.path)
		f.written, _ = time.Parse(time.RFC3339Nano, f.header.Written) // a file without a time comes last
		own := d.header()
		switch {
		case f.header.Format != own.Format:
			d.logUnusable(f, "its header is unreadable or damaged")
		case f.header.Cluster != own.Cluster: // another cluster may share the directory
		case f.header.Version != own.Version:
			d.logUnusable(f, fmt.Sprintf("its format is version %d, this program reads version %d",
				f.header.Version, own.Version))
		default:
			files = append(files, f)
		}
	}
	slices.SortStableFunc(files, func(a, b stateFile) int { return b.written.Compare(a.written) })
	return files
}

// logUnusable names a file once. The file stays, because it may belong to another cluster or program.
// The caller holds d.writing.
func (d *Dir) logUnusable(f stateFile, reason string) {
	if d.unusable[f.path] {
		return
	}
	if _, err := os.Stat(f.path); err != nil { // another node may have taken the file over
		return
	}
	d.unusable[f.path] = true
	d.cfg.Logger.Error("the state file of another node cannot be used; restore or remove it",
		"file", f.path, "err", reason)
}

// peekHeader returns the header of a file, or the zero header.
func peekHeader(path string) (h stateHeader) {
	f, err := os.Open(path)
	if err != nil {
		return h
	}
	defer f.Close()
	line, _ := bufio.NewReaderSize(f, stateHeaderSize).ReadSlice('\n')
	if json.Unmarshal(line, &h) != nil {
		return stateHeader{}
	}
	return h
}

// holds says that the node's own lock covers a file.
func (d *Dir) holds(f stateFile) bool { return f.holder+".state" == d.path }

// inUse says that the node of a file runs.
func (d *Dir) inUse(f stateFile) bool {
	unlock, err := d.lockHolder(f)
	if err == nil {
		unlock()
	}
	return errors.Is(err, errLocked)
}

// lockHolder takes the lock of the node that has a file.
func (d *Dir) lockHolder(f stateFile) (unlock func(), err error) {
	if d.holds(f) {
		return func() {}, nil
	}
	lock, err := lockFile(f.holder + ".lock")
	if err != nil {
		return nil, err
	}
	return func() {
		_ = os.Remove(lock.Path()) // an old lock file does no harm
		_ = lock.Close()
	}, nil
}

// readInPlace reads an orphan and leaves it in its place.
func (d *Dir) readInPlace(f stateFile) bool {
	keysErr := d.loadKeys(f.path, f.header)
	limitsErr := d.loadLimitsOf(f)
	if err := errors.Join(keysErr, limitsErr); err != nil {
		d.cfg.Logger.Error("the state file of a former node cannot be read", "file", f.path, "err", err)
	}
	return true
}

// loadLimitsOf reads the published limits of the node that has a file.
func (d *Dir) loadLimitsOf(f stateFile) error {
	path := f.holder + ".limits"
	want := d.limitsHeader()
	want.Node = peekHeader(path).Node
	return d.loadLimits(path, want)
}

// takeOver reads a file if it is an orphan, and says whether it did.
func (d *Dir) takeOver(f stateFile) bool {
	path := strings.TrimSuffix(d.path, ".state") + "@" + rand.Text() + ".state"
	err := d.claim(f, path)
	if errors.Is(err, errLocked) || errors.Is(err, fs.ErrNotExist) { // its node runs, or another node was quicker
		return false
	}
	if err == nil {
		err = d.loadKeys(path, f.header)
	}
	if err != nil {
		d.cfg.Logger.Error("the state file of a former node cannot be taken over", "file", f.path, "err", err)
		return false
	}
	d.writing.Lock()
	defer d.writing.Unlock()
	d.merged = append(d.merged, path)
	return true
}

// claim renames an orphan, and moves the published limits of its node into this node's file.
func (d *Dir) claim(f stateFile, path string) error {
	unlock, err := d.lockHolder(f)
	if err != nil {
		return err
	}
	defer unlock()
	if err := os.Rename(f.path, path); err != nil {
		return err
	}
	if d.holds(f) { // an earlier takeover by this node was interrupted
		return nil
	}
	_ = os.Remove(f.holder + ".state.tmp") // a crash may have left it
	if err := d.loadLimitsOf(f); err != nil {
		return err
	}
	d.retireLimitsOf(f)
	return nil
}

// retireLimitsOf removes the published limits of a former node, once this node has saved them in its own file.
func (d *Dir) retireLimitsOf(f stateFile) {
	path := f.holder + ".limits"
	if _, err := os.Stat(path); err != nil {
		return
	}
	if err := d.writeLimits(); err == nil { // writeLimits logs the error
		_ = os.Remove(path) // nobody reads it again
	}
}

// lockWithRetries is lockFile for the node's own lock. Another node holds that lock for a moment while it takes the
// node's file for an orphan.
func lockWithRetries(path string) (lock *flock.Flock, err error) {
	for range lockRetries {
		lock, err = lockFile(path)
		if !errors.Is(err, errLocked) {
			break
		}
		time.Sleep(orphanPoll)
	}
	return lock, err
}
