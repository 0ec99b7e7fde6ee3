package script

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/puzpuzpuz/xsync/v4"

	memory "github.com/jatah-io/jatah/internal/budget"
)

// Cache keeps maxScripts at most. Their source and their code together stay within the budget's share for scripts.
// It is safe for concurrent use.
type Cache struct {
	log     scriptLog
	budget  *memory.Budget
	scripts *xsync.Map[[SHALen]byte, *Script]

	queue     sync.Mutex // callers of Load wait here, so that Compile waits for one of them at most
	compiling sync.Mutex // so that new scripts keep one core busy at most

	mu    sync.Mutex // held to change scripts and their sizes
	byAge []*Script
}

// New returns an empty cache. Its scripts write the lines of redis.log to log.
func New(log *slog.Logger, b *memory.Budget) *Cache {
	return &Cache{log: scriptLog{to: log}, budget: b, scripts: xsync.NewMap[[SHALen]byte, *Script]()}
}

// Load returns the script with a client's body. It compiles a new script, and keeps only one without errors.
// The text of an error is a Redis error reply.
func (c *Cache) Load(body []byte) (s *Script, isNew bool, err error) {
	s, isNew, err = c.read(body)
	if !isNew {
		return s, false, err
	}
	c.queue.Lock()
	defer c.queue.Unlock()
	if known := c.Find([]byte(s.SHA)); known != nil {
		return known, false, nil
	}
	if err := c.Compile(s); err != nil {
		return nil, false, err
	}
	return c.store(s), true, nil
}

// Add is Load for a body from another node. It does not compile, because this node may never run the script.
func (c *Cache) Add(body []byte) (*Script, error) {
	s, isNew, err := c.read(body)
	if isNew {
		return c.store(s), nil
	}
	return s, err
}

// read returns the script with this body. A new script is neither compiled nor stored.
func (c *Cache) read(body []byte) (s *Script, isNew bool, err error) {
	if len(body) > maxBody {
		return nil, false, fmt.Errorf("ERR the script has %d bytes, but at most %d are allowed", len(body), maxBody)
	}
	sha := hexSHA(body)
	if s, ok := c.scripts.Load(sha); ok {
		return s, false, nil
	}
	s = &Script{SHA: string(sha[:]), Body: string(body), log: &c.log, size: scriptBytes}
	s.size += textBytes(s.Body)
	s.source, err = s.readShebang()
	if err != nil {
		return nil, false, err
	}
	return s, true, nil
}

// Compile makes a script ready to run, or else drops it. The text of an error is a Redis error reply.
func (c *Cache) Compile(s *Script) error {
	c.compiling.Lock()
	defer c.compiling.Unlock()
	if s.Compiled() {
		return nil
	}
	size, err := s.compile()
	c.mu.Lock()
	defer c.mu.Unlock()
	s.size += size
	switch i := slices.Index(c.byAge, s); {
	case i < 0: // the script is not stored yet, or has been dropped
	case err != nil:
		c.drop(i)
	default:
		c.budget.Add(memory.Scripts, size)
		c.trim(s)
	}
	return err
}

// store returns s, or an equal script that was stored meanwhile.
func (c *Cache) store(s *Script) *Script {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.scripts.LoadOrStore([SHALen]byte([]byte(s.SHA)), s); ok {
		return known
	}
	c.byAge = append(c.byAge, s)
	c.budget.Add(memory.Scripts, s.size)
	c.trim(s)
	return s
}

// trim drops the oldest scripts until the cache is within its bounds. It drops kept scripts last, and never newest.
func (c *Cache) trim(newest *Script) {
	for len(c.byAge) > 1 && c.overfull() {
		i := slices.IndexFunc(c.byAge, func(s *Script) bool { return s != newest && !s.kept.Load() })
		if i < 0 {
			i = slices.IndexFunc(c.byAge, func(s *Script) bool { return s != newest })
		}
		c.drop(i)
	}
}

func (c *Cache) overfull() bool {
	return len(c.byAge) > maxScripts || c.budget.Part(memory.Scripts) > c.budget.ForScripts()
}

func (c *Cache) drop(i int) {
	s := c.byAge[i]
	c.budget.Add(memory.Scripts, -s.size)
	c.scripts.Delete([SHALen]byte([]byte(s.SHA)))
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
	for len(c.byAge) > 0 {
		c.drop(len(c.byAge) - 1)
	}
}
