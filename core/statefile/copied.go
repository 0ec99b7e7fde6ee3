package statefile

import (
	"os"
	"slices"
)

// A node that has copied the file of its predecessor leaves that file in place, because the predecessor may be a
// neighbour that returns. But a later node must not read the file, or it would undo the resets and refunds since. So
// the file gets a mark, NAME.copied, once the copy is saved. The mark holds the time at which the predecessor wrote its
// keys, and so becomes void if that node runs again.
const copiedSuffix = ".copied"

// isCopied reports whether a successor has saved the contents of another node's file.
func (d *Dir) isCopied(f stateFile) bool {
	mark, _ := os.ReadFile(f.path + copiedSuffix) // empty without a mark
	return len(mark) > 0 && !d.holds(f) && string(mark) == peekHeader(f.holder+".state").Written
}

// removeCopied removes the marked files, in place of taking them over.
func (d *Dir) removeCopied() {
	for _, f := range slices.DeleteFunc(d.list(), func(f stateFile) bool { return !d.isCopied(f) }) {
		if unlock, err := d.lockHolder(f); err == nil {
			_ = os.Remove(f.path) // a file that stays is read once more
			_ = os.Remove(f.path + copiedSuffix)
			unlock()
		}
	}
}
