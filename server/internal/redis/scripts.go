package redis

import (
	"context"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/node/fanout"
	"github.com/jatah-io/jatah/server/internal/redis/internal/script"
)

// Every node keeps the source of all scripts, and compiles those that it runs.
// A node sends a new script to the others, and a node that starts fetches theirs.
// A node that still lacks a script queries the others before it replies NOSCRIPT.
const (
	topicAdd   = "redis.script.add"   // the request is a body from EVAL
	topicKeep  = "redis.script.keep"  // the request is a body from SCRIPT LOAD
	topicBody  = "redis.script.body"  // the request is a name; the response is the body, or empty
	topicNames = "redis.script.names" // the response is script.Cache.Names
	topicFlush = "redis.script.flush"

	// broadcastTimeout bounds the wait for the other nodes. Only a node that has just failed takes that long.
	broadcastTimeout = 500 * time.Millisecond
	// maxBroadcasts bounds the concurrent broadcasts of a node, because its peers reject too many.
	maxBroadcasts = 4
)

// shareScripts serves the requests of other nodes, and starts to fetch their scripts.
func (s *Server) shareScripts() {
	for _, topic := range []string{topicAdd, topicKeep, topicBody, topicNames, topicFlush} {
		s.topics.Handle(topic, func(_ context.Context, _ string, request []byte) ([]byte, error) {
			return s.answer(topic, request), nil
		})
	}
	s.running.Go(func() {
		select {
		case <-s.node.Engine().Ready(): // clients may come before the backups are complete
		case <-s.stopping.Done():
			return
		}
		for _, reply := range s.broadcast(topicNames, nil) {
			for name := range slices.Chunk(reply.Body, script.SHALen) {
				s.findScript(name)
			}
		}
	})
}

// answer handles a request from another node.
func (s *Server) answer(topic string, request []byte) []byte {
	switch topic {
	case topicAdd, topicKeep:
		sc, err := s.scripts.Add(request)
		if err == nil && topic == topicKeep {
			sc.Keep()
		}
	case topicBody:
		if sc := s.scripts.Find(request); sc != nil {
			return []byte(sc.Body)
		}
	case topicNames:
		return s.scripts.Names()
	case topicFlush:
		s.scripts.Flush()
	}
	return nil
}

// broadcast returns the replies of the stateful nodes. The reply of a node that timed out is empty. Stateless nodes
// fetch a script when they need it, so only a flush goes to them too.
func (s *Server) broadcast(topic string, request []byte) []fanout.Reply {
	ctx, cancel := context.WithTimeout(s.stopping, broadcastTimeout)
	defer cancel()
	select {
	case s.broadcasts <- struct{}{}:
		defer func() { <-s.broadcasts }()
		if topic == topicFlush {
			return s.topics.CallAll(ctx, topic, nil)
		}
		return s.topics.CallStateful(ctx, topic, slices.Clone(request))
	case <-ctx.Done():
		return nil
	}
}

// findScript returns the script with this name if any node has it, else nil.
func (s *Server) findScript(name []byte) *script.Script {
	if len(name) != script.SHALen {
		return nil
	}
	if sc := s.scripts.Find(name); sc != nil {
		return sc
	}
	for _, reply := range s.broadcast(topicBody, name) {
		if len(reply.Body) > 0 {
			s.answer(topicAdd, reply.Body)
		}
	}
	return s.scripts.Find(name)
}

var scriptCommands = subcommands{
	"load":   {3, (*conn).scriptLoad},
	"exists": {-3, (*conn).scriptExists},
	"flush":  {-2, (*conn).scriptFlush},
	"kill":   {2, func(c *conn, _ [][]byte) { c.fail("NOTBUSY No scripts in execution right now.") }},
}

func (c *conn) scriptLoad(args [][]byte) {
	sc, isNew, err := c.server.scripts.Load(args[2])
	if err != nil {
		c.fail(err.Error())
		return
	}
	sc.Keep()
	if isNew {
		c.server.broadcast(topicKeep, args[2])
	}
	c.out.String(sc.SHA)
}

func (c *conn) scriptExists(args [][]byte) {
	c.out.Array(len(args) - 2)
	for _, name := range args[2:] {
		if !c.countMemory() { // each name may take long, and an evicted connection must end
			return
		}
		if c.server.findScript(name) != nil {
			c.out.Int(1)
		} else {
			c.out.Int(0)
		}
	}
}

func (c *conn) scriptFlush(args [][]byte) {
	badOption := len(args) == 3 && !is(args[2], "sync") && !is(args[2], "async")
	if len(args) > 3 || badOption {
		c.fail("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		return
	}
	c.drain() // an earlier EVAL would bring its script back
	c.server.scripts.Flush()
	c.server.broadcast(topicFlush, nil)
	c.ok(nil)
}
