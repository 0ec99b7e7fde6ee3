package server

import (
	"errors"
	"fmt"
	"net"
	"syscall"
)

// ExplainListen says why a node cannot listen on the address, and names the setting to change. The result wraps err.
// If err is not from a failed listen, it is returned as it is.
func ExplainListen(err error, address, setting string) error {
	var op *net.OpError
	if !errors.As(err, &op) || op.Op != "listen" {
		return err
	}
	return &listenError{op: op, address: address, setting: setting}
}

type listenError struct {
	op               *net.OpError
	address, setting string
}

func (e *listenError) Unwrap() error { return e.op }

func (e *listenError) Error() string {
	var advice string
	switch {
	case errors.Is(e.op, syscall.EADDRINUSE):
		advice = "another process uses this address; stop it or choose another address"
	case errors.Is(e.op, syscall.EADDRNOTAVAIL):
		advice = "this machine has no such address; choose another"
	case errors.Is(e.op, syscall.EACCES):
		advice = "not permitted; choose a port from 1024 up"
	default:
		advice = fmt.Sprintf("%v; choose another address", e.op.Err)
	}
	return fmt.Sprintf("cannot listen on %s: %s with %s", e.address, advice, e.setting)
}
