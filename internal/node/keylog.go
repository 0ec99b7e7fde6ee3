package node

import (
	"cmp"
	"log/slog"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// keyLogs is the goroutine that writes the logs of denials and of usage. It starts when the first log is turned on.
type keyLogs struct {
	started sync.Once
	writing sync.Mutex // makes Close wait for the records of the previous minute
}

// LogDenials turns the node's log of denials on, unless it is on already. A nil logger means the node's.
func (n *Node) LogDenials(to *slog.Logger) {
	n.core.Engine.LogDenials(cmp.Or(to, n.cfg.Logger))
	n.keyLogs.started.Do(func() { go n.writeKeyLogs() })
}

// startKeyLogs turns on the logs that the Config asks for.
func (n *Node) startKeyLogs() {
	if n.cfg.LogDenials {
		n.LogDenials(nil)
	}
	if n.cfg.LogUsage {
		n.core.Engine.LogUsage(n.cfg.Logger)
		n.keyLogs.started.Do(func() { go n.writeKeyLogs() })
	}
}

// writeKeyLogs flushes the logs at each full minute, until the node ends.
func (n *Node) writeKeyLogs() {
	engine := n.core.Engine
	for {
		now := engine.Now()
		end := clock.At(now.Time().Truncate(time.Minute).Add(time.Minute))
		select {
		case <-n.done:
			return
		case <-time.After(end.Sub(now)):
		}
		n.keyLogs.writing.Lock()
		engine.FlushLogs(max(end, clock.At(engine.Now().Time().Truncate(time.Minute)))) // the clock may have jumped
		n.keyLogs.writing.Unlock()
	}
}

// closeKeyLogs writes the records of the last minute. The engine must be closed.
func (n *Node) closeKeyLogs() {
	n.keyLogs.writing.Lock()
	defer n.keyLogs.writing.Unlock()
	n.core.Engine.CloseLogs()
}
