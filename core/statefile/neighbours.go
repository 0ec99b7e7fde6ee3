package statefile

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// IsTaken reports whether a directory belongs to another server than the named one. isOther judges the HTTP address in
// a file. If a server's files have no address, they are another's only while that server runs.
func IsTaken(dir, node string, isOther func(address string) bool) bool {
	own := filepath.Join(dir, stateName(node))
	_, hasKeys := lookUp(own + ".state") // then only those count, because servers with different names may share dir
	entries, _ := os.ReadDir(dir)        // Open reports the error
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		holder := filepath.Join(dir, strings.TrimSuffix(e.Name(), filepath.Ext(e.Name())))
		switch address := peekHeader(holder + ".state").Address; {
		case hasKeys && holder != own:
			return false
		case address != "":
			return isOther(address)
		}
		return filepath.Ext(e.Name()) == ".lock" && new(Dir).inUse(stateFile{holder: holder})
	})
}
