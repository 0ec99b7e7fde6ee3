package redisapi

import (
	"fmt"
	"maps"
	"strings"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/redisapi/internal/script"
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
	if name := unknownName(text); name != "" {
		s.stats.Unknown = name
	}
}

// unknownName returns a copy of the name that an error calls unknown, or "".
// A script runs at the owner, so the client's node knows only the text of the script's error.
func unknownName(errorText string) string {
	start, rest, _ := strings.Cut(errorText, " '")
	switch start {
	case unknownCommand, unknownSubcommand, script.UnknownCommand:
		name, _, _ := strings.Cut(rest, "'")
		return fmt.Sprintf("%.32s", name)
	}
	return ""
}

// snapshot adds up the counters. Each connection counts its own commands, so that cores share no counter.
func (s *Server) snapshot() inspect.RedisStats {
	keys := s.values.Len()
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.stats
	stats.Connections = uint64(len(s.conns))
	stats.Keys = keys
	stats.Errors = maps.Clone(stats.Errors)
	for c := range s.conns {
		stats.Commands += c.commands.Load()
	}
	return stats
}
