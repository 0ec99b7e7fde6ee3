package replicated

import (
	"errors"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// The values of these records have one letter for each part, or a dash.
var (
	permanentWrite = record{Name: "a", Version: 1, Origin: 1, Value: []byte("-P")}
	timedWrite     = record{Name: "a", Version: 2, Origin: 2, Value: []byte("T-"), Stamps: []stamp{{2, 2}, {}}}
)

func combineLetters(name string, timed, permanent []byte) (Write, error) {
	letter := func(value []byte, i int) byte { return append(value[:len(value):len(value)], "--"...)[i] }
	return Write{Name: name, Value: []byte{letter(timed, 0), letter(permanent, 1)}}, nil
}

func contentAfter(t *testing.T, combine Combiner, list ...record) string {
	r := New(nil)
	r.Combine = combine
	_, err := r.merge(list)
	expect.Is(t, "merge", err, nil)
	return content(r)
}

// A node that knows no stamps has had the timed write alone until it expired, and then meets the others.
func TestTheExpiryOfATimedWriteRemovesNoPermanentPart(t *testing.T) {
	tombstone := record{Name: "a", Version: 2, Origin: 2, Deleted: true}
	expect.Equal(t, "content", contentAfter(t, combineLetters, permanentWrite, timedWrite, tombstone), "a=TP")
}

// The state file of such a node still has a timed write, which has expired without ever meeting the permanent one.
func TestAnExpiredWriteErasesOnlyWhatItHasReplaced(t *testing.T) {
	expired := record{Name: "a", Version: 2, Origin: 2, Value: []byte("T-"), Expires: 1}
	expect.Equal(t, "content", contentAfter(t, combineLetters, permanentWrite, expired), "a=-P")
	expect.Equal(t, "content", contentAfter(t, combineLetters, expired, permanentWrite), "a=-P")
	expired.Shadows = true
	expect.Equal(t, "content", contentAfter(t, combineLetters, permanentWrite, expired), "")
	expect.Equal(t, "content", contentAfter(t, combineLetters, expired, permanentWrite), "")
}

func TestTheLastWriterWinsValuesThatCannotBeCombined(t *testing.T) {
	unreadable := func(string, []byte, []byte) (Write, error) { return Write{}, errors.New("a later format") }
	expect.Equal(t, "content", contentAfter(t, unreadable, permanentWrite, timedWrite), "a=T-")
	expect.Equal(t, "content", contentAfter(t, unreadable, timedWrite, permanentWrite), "a=T-")
}
