// Package golden tests messages and files against golden files that the previous version wrote.
//
// The files are in testdata/golden of each package, as quoted lines, and the names of the tests begin with TestGolden.
// With UPDATE_GOLDEN=new in the environment the tests write missing files, and with UPDATE_GOLDEN=all they replace
// every file. CONTRIBUTING.md explains when to do that.
package golden

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/wire"
)

// advice ends each failure.
const advice = `Nodes of the previous release write and read the golden bytes, so do not replace them.
Leave the existing fields as they are, and add new ones at the end of their group. Test a new field with a new sample.
See "Add a field" in CONTRIBUTING.md.`

// Written checks that an encoder still writes the golden bytes of a name. It may have added fields to their groups.
func Written(t testing.TB, name string, now []byte) {
	t.Helper()
	if old := Bytes(t, name, now); !extends(now, old) {
		t.Errorf("%s is written in another way now\nnow  %+q\nkept %+q\n%s", name, now, old, advice)
	}
}

// Read checks that a decoder finds want in the golden bytes of a name. now is what this version writes for want.
// The decoder must also find want after [Later] has added fields to now.
func Read[T any](t testing.TB, name string, now []byte, want T, decode func([]byte) (T, error)) {
	t.Helper()
	old := Bytes(t, name, now)
	for i, b := range [][]byte{old, Later(now)} {
		if got, err := decode(b); err != nil || !reflect.DeepEqual(got, want) {
			variant := [...]string{"", " with added fields"}[i]
			t.Errorf("%s%s is read in another way now: %v\ngot  %+v\nwant %+v\n%s", name, variant, err, got, want,
				advice)
		}
	}
}

// Both is [Written] and [Read].
func Both[T any](t testing.TB, name string, now []byte, want T, decode func([]byte) (T, error)) {
	t.Helper()
	Written(t, name, now)
	Read(t, name, now, want, decode)
}

// Value is [Both] for a message of [wire.Marshal].
func Value[T any](t testing.TB, name string, sample T) {
	t.Helper()
	Both(t, name, wire.Marshal(sample), sample, func(b []byte) (got T, err error) {
		err = wire.Unmarshal(b, &got)
		return got, err
	})
}

// Fields is [Both] for a message with functions of its own.
func Fields[T any](t testing.TB, name string, want T, write func(*wire.Writer), read func(*wire.Reader) T) {
	t.Helper()
	var w wire.Writer
	write(&w)
	Both(t, name, w.Bytes(), want, func(b []byte) (T, error) {
		var in wire.Reader
		in.Reset(b)
		got := read(&in)
		return got, in.Err()
	})
}

// Bytes returns the golden bytes of a name. now is what this version writes. Only UPDATE_GOLDEN makes use of it.
func Bytes(t testing.TB, name string, now []byte) (old []byte) {
	t.Helper()
	path := filepath.Join("testdata", "golden", name)
	text, err := os.ReadFile(path)
	missing := errors.Is(err, fs.ErrNotExist)
	mode := os.Getenv("UPDATE_GOLDEN")
	addsIt := missing && mode == "new"
	if addsIt || mode == "all" {
		save(t, path, now)
		return slices.Clone(now)
	}
	if err != nil {
		t.Fatalf("%v; for a new sample, run this test once with UPDATE_GOLDEN=new", err)
	}
	for line := range strings.Lines(string(text)) {
		part, err := strconv.Unquote(strings.TrimSpace(line))
		if err != nil {
			t.Fatalf("%s: %s: %v", path, line, err)
		}
		old = append(old, part...)
	}
	return old
}

func save(t testing.TB, path string, b []byte) {
	t.Helper()
	const bytesInLine = 48
	var text []byte
	for part := range slices.Chunk(b, bytesInLine) {
		text = fmt.Appendf(text, "%+q\n", part)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}
