package redis

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/internal/connections"
)

// The texts of error replies. Clients match the words of Redis, so those come first.
const (
	errNoAuth       = "NOAUTH Authentication required."
	errSyntax       = "ERR syntax error"
	errInteger      = "ERR value is not an integer or out of range"
	errCaching      = "ERR this port does not tell clients when a key changes; turn client-side caching off"
	errLargeRequest = "ERR the command or transaction is larger than 2 MiB; send it in parts"
	errLargeReply   = "ERR the reply would be larger than 2 MiB; ask for less at once"
	errMuchWork     = "ERR the transaction would read and rewrite more than 32 MiB of values; send it in parts"
	errEvicted      = "OOM this node is at its connection or memory limit, and this client uses the most; " +
		"open fewer connections, send less at once, or raise max_memory or max_connections"

	purpose = "This port of Jatah is for rate limiters, not a general database. COMMAND LIST shows its commands."
)

func errArity(name string) string { return "ERR wrong number of arguments for '" + name + "' command" }

func errUnknown(name []byte) string {
	return fmt.Sprintf("ERR unknown command '%.64s'. %s", name, purpose)
}

// errEngine formats an error of the engine. TRYAGAIN promises that the command has had no effect.
func errEngine(err error) string {
	switch {
	case errors.Is(err, hybrid.ErrUnavailable):
		return "TRYAGAIN No owner of the key can decide now. The command was not executed."
	case errors.Is(err, kv.ErrNoHandler):
		return "TRYAGAIN The owner of the key runs no Redis commands. Embedded nodes must be stateless."
	case errors.Is(err, hybrid.ErrUnreachable), errors.Is(err, hybrid.ErrClosed):
		return "CLUSTERDOWN The owner of the key did not answer. The command may have been executed."
	case errors.Is(err, connections.ErrEvicted):
		return errEvicted
	}
	return "ERR " + err.Error()
}
