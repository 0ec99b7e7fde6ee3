package core

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/logging"
)

// keyLogs is the state of the goroutine that writes the logs of denials and of usage.
type keyLogs struct {
	stop    chan struct{}
	running sync.WaitGroup
}

// startKeyLogs turns on the logs that the Config asks for.
func (n *Node) startKeyLogs() {
	if n.cfg.LogDenials {
		n.parts.Engine.LogDenials(logging.Direct(n.cfg.Logger))
	}
	if n.cfg.LogUsage {
		n.parts.Engine.LogUsage(logging.Direct(n.cfg.Logger))
	}
	n.keyLogs.stop = make(chan struct{})
	if n.cfg.LogDenials || n.cfg.LogUsage {
		n.keyLogs.running.Go(n.writeKeyLogs)
	}
}

// writeKeyLogs flushes the logs at each full minute, until drainLog. While the logger blocks, the sums grow.
func (n *Node) writeKeyLogs() {
	engine := n.parts.Engine
	for {
		now := engine.Now()
		end := clock.At(now.Time().Truncate(time.Minute).Add(time.Minute))
		if !chans.Sleep(n.keyLogs.stop, end.Sub(now)) {
			return
		}
		engine.FlushLogs(max(end, clock.At(engine.Now().Time().Truncate(time.Minute)))) // the clock may have jumped
	}
}

// errUsageLost is the only notice of that loss, because the log cannot report its own failure.
var errUsageLost = errors.New("jatah: the logger is blocked, so the last records of usage were not written")

// drainLog writes the queued lines and the records of the last minute, and then calls logLast. It gives up if the
// logger blocks, which is an error only if records of usage are left. The engine must be closed.
func (n *Node) drainLog(log *slog.Logger, logLast func()) error {
	engine := n.parts.Engine
	engine.CountAll() // now, because a blocked line would keep CloseLogs from running
	drained := logging.Drain(log, func() {
		close(n.keyLogs.stop)
		n.keyLogs.running.Wait() // for the records of the previous minute
		engine.CloseLogs()
		logLast()
	})
	if !drained && engine.UsagePending() {
		return errUsageLost
	}
	return nil
}
