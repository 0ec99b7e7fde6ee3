package redis

import (
	"maps"
	"strings"

	"github.com/jatah-io/jatah/internal/node/inspector"
)

// errorCodes are counted apart. A script can invent more codes, and those count as ERR.
var errorCodes = []string{
	"ERR", "WRONGTYPE", "EXECABORT", "NOSCRIPT", "OOM",
	"NOAUTH", "WRONGPASS", "DENIED", "TRYAGAIN", "CLUSTERDOWN",
}

func noErrors() map[string]uint64 {
	counts := map[string]uint64{}
	for _, code := range errorCodes {
		counts[code] = 0
	}
	return counts
}

func (s *Server) countError(text string) {
	code := "ERR"
	for _, known := range errorCodes {
		if strings.HasPrefix(text, known) {
			code = known
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Errors[code]++
	s.stats.Failed++
}

// countUnknown counts a command that the port lacks. The second word is kept where it tells the probe of a client from
// a command that the client needs.
func (s *Server) countUnknown(args [][]byte) {
	words := args[:1]
	if len(args) > 1 {
		isProbe := is(args[0], "subscribe") && is(args[1], "__Booksleeve_MasterChanged")
		if isProbe || is(args[0], "sentinel") || is(args[0], "module") {
			words = args[:2]
		}
	}
	s.unsupported.Add(words...)
}

// snapshot adds up the counters. Each connection counts its own commands, so that cores share no counter.
func (s *Server) snapshot() inspector.RedisStats {
	keys := s.values.Len()
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.stats
	stats.Connections = uint64(len(s.conns))
	stats.Keys = keys
	stats.Unsupported = s.unsupported.Counts()
	stats.UnsupportedCalls = s.unsupported.Total.Load()
	stats.Errors = maps.Clone(stats.Errors)
	for c := range s.conns {
		stats.Commands += c.commands.Load()
	}
	return stats
}
