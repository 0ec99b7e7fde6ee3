package script

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/puzpuzpuz/xsync/v4"
)

// Cache keeps compiled scripts: maxScripts at most, with maxTotal bytes of source.
// It is safe for concurrent use.
type Cache struct {
	log     scriptLog
	scripts *xsync.Map[[SHALen]byte, *Script]

	mu    sync.Mutex // held to compile and to change scripts, so that new scripts keep one core busy at most
	byAge []*Script
	total int
}

// New returns an empty cache. Its scripts write the lines of redis.log to log.
func New(log *slog.Logger) *Cache {
	return &Cache{log: scriptLog{to: log}, scripts: xsync.NewMap[[SHALen]byte, *Script]()}
}

// Load returns the script with this body, and compiles it if it is new. The text of an error is a Redis error reply.
func (c *Cache) Load(body []byte) (s *Script, isNew bool, err error) {
	if len(body) > maxBody {
		return nil, false, fmt.Errorf("ERR the script has %d bytes, but at most %d are allowed", len(body), maxBody)
	}
	sha := hexSHA(body)
	if s, ok := c.scripts.Load(sha); ok {
		return s, false, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, ok := c.scripts.Load(sha); ok {
		return s, false, nil
	}
	s = &Script{SHA: string(sha[:]), Body: string(body), log: &c.log}
	source, err := s.readShebang()
	if err != nil {
		return nil, false, err
	}
	if s.code, err = compile(source, s.log); err != nil {
		return nil, false, fmt.Errorf("ERR Error compiling script (new function): %.300s", err)
	}
	s.setsGlobal = setsGlobal(s.code)
	for len(c.byAge) == maxScripts || c.total+len(body) > maxTotal {
		c.dropOne()
	}
	c.scripts.Store(sha, s)
	c.byAge, c.total = append(c.byAge, s), c.total+len(body)
	return s, true, nil
}

// dropOne drops the oldest script that is not kept, or else the oldest of all.
func (c *Cache) dropOne() {
	i := max(0, slices.IndexFunc(c.byAge, func(s *Script) bool { return !s.kept.Load() }))
	c.total -= len(c.byAge[i].Body)
	c.scripts.Delete([SHALen]byte([]byte(c.byAge[i].SHA)))
	c.byAge = slices.Delete(c.byAge, i, i+1)
}

// Names returns the names of all scripts, joined without a separator.
func (c *Cache) Names() (names []byte) {
	for sha := range c.scripts.Range {
		names = append(names, sha[:]...)
	}
	return names
}

// Find returns the script with this name, which may be in upper case, or nil.
func (c *Cache) Find(sha []byte) *Script {
	if len(sha) != SHALen {
		return nil
	}
	s, ok := c.scripts.Load([SHALen]byte(sha))
	if !ok && bytes.ContainsAny(sha, "ABCDEF") {
		return c.Find(bytes.ToLower(sha))
	}
	return s
}

// Flush empties the cache. A Script that a caller holds can still run.
func (c *Cache) Flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scripts.Clear()
	c.byAge, c.total = nil, 0
}
