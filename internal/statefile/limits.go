package statefile

import (
	"fmt"
	"strings"
	"time"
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

// loadLimits reads the file into the register.
func (d *Dir) loadLimits() error {
	return d.read(d.limitsPath(), d.limitsHeader(), "published limits are those that other members have",
		d.cfg.Register.Restore)
}

// WriteLimits saves the published limits now. A failed write is counted, logged, and repeated later.
func (d *Dir) WriteLimits() error {
	d.limits.Lock()
	defer d.limits.Unlock()
	if d.limits.ended {
		return nil
	}
	now := time.Now()
	err := replaceSealed(d.limitsPath(), d.limitsHeader(), now, d.cfg.Register.Encode())
	if err == nil {
		d.limits.due = false
		return nil
	}
	d.limits.due = true
	d.failures.Add(1)
	if d.limits.failed.IsZero() || now.Sub(d.limits.failed) >= stateWarnEvery {
		d.limits.failed = now
		d.cfg.Logger.Error("published limits not written; a stop of the whole cluster would forget what changed",
			"file", d.limitsPath(), "err", err)
	}
	return fmt.Errorf("jatah: published limits not written: %w", err)
}

// limitsDue says whether the last attempt to write the file has failed.
func (d *Dir) limitsDue() bool {
	d.limits.Lock()
	defer d.limits.Unlock()
	return d.limits.due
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
			if !d.limitsDue() {
				continue
			}
		}
		_ = d.WriteLimits() // WriteLimits logs the error
	}
}

// endLimits writes unsaved changes, and prevents later writes.
func (d *Dir) endLimits() (err error) {
	due := d.limitsDue()
	select {
	case <-d.cfg.Changes:
		due = true
	default:
	}
	if due {
		err = d.WriteLimits()
	}
	d.limits.Lock()
	d.limits.ended = true
	d.limits.Unlock()
	return err
}
