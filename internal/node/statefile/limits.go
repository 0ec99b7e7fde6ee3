package statefile

import (
	"io"
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// The published limits have a file of their own, which is written whenever they change.

const (
	limitsFormat  = "jatah limits"
	limitsVersion = 2
)

func (d *Dir) limitsPath() string { return strings.TrimSuffix(d.path, ".state") + ".limits" }

func (d *Dir) limitsHeader() stateHeader {
	h := d.header()
	h.Format, h.Version = limitsFormat, limitsVersion
	return h
}

// loadLimits reads a file into the register.
func (d *Dir) loadLimits(path string, want stateHeader) error {
	return d.read(path, want, "the node gets the published limits from other members", d.cfg.Register.Restore)
}

// ChangeLimit saves the register with a new value for a name, and then calls apply to make that change.
// A nil value removes the name. If it cannot save, it does not call apply, and the error wraps errs.ErrNotSaved.
func (d *Dir) ChangeLimit(name string, value []byte, apply func() error) error {
	d.limits.Lock() // held until apply returns, or another write would drop the change from the file
	defer d.limits.Unlock()
	if d.limits.closed {
		return hybrid.ErrClosed
	}
	data, err := d.cfg.Register.Preview(name, value)
	if err != nil {
		return err
	}
	if err := d.replaceLimits(data); err != nil {
		return err
	}
	err = apply()
	d.limits.dirty = err != nil
	return err
}

// writeLimits saves the register as it is.
func (d *Dir) writeLimits() error {
	d.limits.Lock()
	defer d.limits.Unlock()
	return d.replaceLimits(d.cfg.Register.Encode())
}

// replaceLimits writes the file. A failure is counted and logged, and makes the file dirty. The caller holds d.limits.
func (d *Dir) replaceLimits(data []byte) error {
	now := time.Now()
	err := writeWithChecksum(d.limitsPath(), d.limitsHeader(), now, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if err == nil {
		d.limits.dirty = false
		return nil
	}
	d.limits.dirty = true
	d.failures.Add(1)
	if d.limits.warnedAt.IsZero() || now.Sub(d.limits.warnedAt) >= stateWarnEvery {
		d.limits.warnedAt = now
		d.cfg.Logger.Error("published limits not written; a stop of the whole cluster would forget what changed",
			"file", d.limitsPath(), "err", err)
	}
	return errtext.Errorf("%w: %w", errs.ErrNotSaved, err)
}

// limitsDirty reports whether the file must be written again.
func (d *Dir) limitsDirty() bool {
	d.limits.Lock()
	defer d.limits.Unlock()
	return d.limits.dirty
}

// runLimits writes after each change, and repeats a failed write at every interval.
func (d *Dir) runLimits(every time.Duration) {
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-d.stop:
			return
		case <-d.cfg.Changes:
		case <-t.C:
			if !d.limitsDirty() {
				continue
			}
		}
		_ = d.writeLimits() // writeLimits logs the error
	}
}

// closeLimits writes unsaved changes, and prevents later writes.
func (d *Dir) closeLimits() (err error) {
	dirty := d.limitsDirty()
	select {
	case <-d.cfg.Changes:
		dirty = true
	default:
	}
	if dirty {
		err = d.writeLimits()
	}
	d.limits.Lock()
	d.limits.closed = true
	d.limits.Unlock()
	return err
}
