package redisapi

import (
	"maps"
	"strings"

	"github.com/jatah-io/jatah/inspect"
)

// errorCodes are counted apart. A script can invent more codes, and those count as ERR.
var errorCodes = []string{
	"ERR", "WRONGTYPE", "CROSSSLOT", "EXECABORT", "NOSCRIPT", "OOM",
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

func (s *Server) noteUnknown(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Unknown = name
}

// snapshot adds up the counters. Each connection counts its own commands, so that cores share no counter.
func (s *Server) snapshot() inspect.RedisStats {
	keys := s.values.Len()
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.stats
	stats.Connections, stats.Keys, stats.Errors = uint64(len(s.conns)), keys, maps.Clone(stats.Errors)
	for c := range s.conns {
		stats.Commands += c.commands.Load()
	}
	return stats
}
