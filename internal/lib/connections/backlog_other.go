//go:build !linux

package connections

import (
	"context"
	"net"
)

// AwaitEmptyBacklog returns at once, because it can see the backlog only on Linux.
func AwaitEmptyBacklog(context.Context, net.Listener) {}
