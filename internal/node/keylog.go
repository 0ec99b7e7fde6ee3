package node

import (
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// keyLogs is the state of the goroutine that writes the logs of denials and of usage.
type keyLogs struct {
	writing sync.Mutex // makes Close wait for the records of the previous minute
}

// startKeyLogs turns on the logs that the Config asks for.
func (n *Node) startKeyLogs() {
	if n.cfg.LogDenials {
		n.core.Engine.LogDenials(n.cfg.Logger)
	}
	if n.cfg.LogUsage {
		n.core.Engine.LogUsage(n.cfg.Logger)
	}
	if n.cfg.LogDenials || n.cfg.LogUsage {
		go n.writeKeyLogs()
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
