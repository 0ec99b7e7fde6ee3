package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// increment is one call of the Redis port. It is an INCR, or a transaction.
type increment struct {
	span
	value int64
	// gap is the difference of two keys that all transactions increase together. It is 0 for an INCR.
	gap int64
	err error
}

// counter is a Redis key with a single writer that uses all nodes in turn, so each reply follows from the last.
type counter struct {
	key   string
	multi bool
	calls []increment
}

// dialPort makes a client of the node's Redis port. The port listens on the node's own loopback interface, where it
// needs no token. The client never repeats a command.
func (n *node) dialPort() *redis.Client {
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		failed := n.place(func() { conn, err = new(net.Dialer).DialContext(ctx, network, address) })
		return conn, errors.Join(failed, err)
	}
	return redis.NewClient(&redis.Options{
		Addr: n.redis, Dialer: dial, MaxRetries: -1, DialerRetries: 1, ReadTimeout: tryTimeout,
	})
}

// count increases counters of the Redis port until ctx ends.
func (r *run) count(ctx context.Context) {
	var ports []*redis.Client
	for _, n := range r.c.nodes {
		ports = append(ports, n.dialPort())
	}
	var writers sync.WaitGroup
	for i := range 4 {
		c := &counter{key: fmt.Sprint("counter-", i), multi: i > 0}
		r.counters = append(r.counters, c)
		writers.Go(func() { r.increase(ctx, c, ports, i) })
	}
	writers.Wait()
	for _, port := range ports {
		_ = port.Close()
	}
}

func (r *run) increase(ctx context.Context, c *counter, ports []*redis.Client, turn int) {
	for ; ctx.Err() == nil; pause(ctx, 25*time.Millisecond) {
		ready := r.readyNodes()
		if len(ready) == 0 || r.blackout.Load() {
			continue
		}
		turn++
		sent := r.load.now()
		call := c.send(context.WithoutCancel(ctx), ports[ready[turn%len(ready)].index])
		call.span = span{sent, r.load.now()}
		c.calls = append(c.calls, call)
	}
}

func (c *counter) send(ctx context.Context, port *redis.Client) increment {
	if !c.multi {
		value, err := port.Incr(ctx, c.key).Result()
		return increment{value: value, err: err}
	}
	tx := port.TxPipeline()
	left := tx.Incr(ctx, "left")
	own := tx.Incr(ctx, c.key)
	right := tx.Incr(ctx, "right")
	_, err := tx.Exec(ctx)
	return increment{value: own.Val(), gap: left.Val() - right.Val(), err: err}
}
