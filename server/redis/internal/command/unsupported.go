package command

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// maxUnsupported bounds the names, because a client can invent them.
	maxUnsupported = 256
	// keepUnsupported is how long a name stays after its last use. So a typing error does not stay a problem for ever.
	keepUnsupported = 24 * time.Hour
	// otherNames stands for the names that exceed the capacity, or that do not look like those of commands.
	otherNames = "(other names)"
)

// commandWord keeps control characters out of reports, and also a token that a client sends by mistake.
var commandWord = regexp.MustCompile(`^[A-Za-z_][\w.-]{0,27}$`)

// Unsupported counts what clients have asked for and the port lacks. The zero value is ready, and nil counts nothing.
// It is safe for concurrent use.
type Unsupported struct {
	mu    sync.Mutex
	names map[string]use
}

type use struct {
	count uint64
	last  time.Time
}

// Add counts one failure. The words are a command, and maybe its subcommand or option.
func (u *Unsupported) Add(words ...[]byte) {
	if u == nil {
		return
	}
	name := printable(words)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.names == nil {
		u.names = map[string]use{}
	}
	if _, known := u.names[name]; !known && len(u.names) >= maxUnsupported {
		name = otherNames
	}
	u.names[name] = use{count: u.names[name].count + 1, last: time.Now()}
}

func printable(words [][]byte) string {
	for _, word := range words {
		if !commandWord.Match(word) {
			return otherNames
		}
	}
	return strings.ToUpper(string(bytes.Join(words, []byte(" "))))
}

// setConditions are the only options of Redis that the commands of this package lack.
var setConditions = []string{"ifeq", "ifne", "ifdeq", "ifdne"}

// AddOption counts a known command if the port lacks one of its options. spread means cluster mode.
func (u *Unsupported) AddOption(args [][]byte, spread bool) {
	name := view(args[0])
	switch {
	case len(args) >= 5 && strings.EqualFold(name, "set"):
		u.addCondition(args)
	case spread && len(args) == 2 && strings.EqualFold(name, "select") && view(args[1]) != "0":
		u.Add(args[0])
	}
}

func (u *Unsupported) addCondition(args [][]byte) {
	for _, option := range args[3:] {
		if slices.ContainsFunc(setConditions, func(word string) bool { return strings.EqualFold(view(option), word) }) {
			u.Add(args[0], option)
			return
		}
	}
}

// Counts returns the failures by name, in upper case. It forgets the names that nobody has used for 24 hours.
func (u *Unsupported) Counts() map[string]uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	counts := map[string]uint64{}
	for name, use := range u.names {
		if time.Since(use.last) > keepUnsupported {
			delete(u.names, name)
			continue
		}
		counts[name] = use.count
	}
	return counts
}
