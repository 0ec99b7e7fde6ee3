package statefile

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/golden"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// The golden samples of whole files are in test/cluster, because only a node can write them.
func TestGoldenOfAFrame(t *testing.T) {
	path := filepath.Join(t.TempDir(), "n1.limits")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := appendFrame(path, []byte("a change")); err != nil {
		t.Fatal(err)
	}
	now, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	golden.Both(t, "frame", now, "a change", func(b []byte) (string, error) {
		content, _, _ := cutFrame(b)
		return string(content), nil
	})
}

var ofN1 = stateHeader{Format: stateFormat, Version: stateVersion, Node: "n1", Cluster: "jatah"}

// readState returns the payload of a file.
func readState(data []byte, own stateHeader) ([]byte, error) {
	e, err := openEnvelope(io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), own)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(e.payload)
}

// Every cut and every flipped bit of a file is noticed.
func TestDamagedStateIsNoticed(t *testing.T) {
	path, seed := filepath.Join(t.TempDir(), "n1.state"), scale.FirstSeed()
	writeErr := writeWithChecksum(path, ofN1, time.Now(), func(w io.Writer) error {
		_, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), 1000)
		return err
	})
	good, readErr := os.ReadFile(path)
	if _, err := readState(good, ofN1); err != nil {
		t.Fatal(errors.Join(writeErr, readErr, err))
	}
	for n := range good {
		if _, err := readState(good[:n], ofN1); !errors.Is(err, errDamaged) {
			t.Fatalf("%d of %d bytes: got %v, want errDamaged", n, len(good), err)
		}
		bad := bytes.Clone(good)
		bad[n] ^= 1 << rand.New(rand.NewPCG(seed, uint64(n))).IntN(8)
		if _, err := readState(bad, ofN1); err == nil {
			t.Fatalf("seed %d: byte %d has changed unnoticed", seed, n)
		}
	}
}

func FuzzReadState(f *testing.F) {
	f.Add([]byte(`{"format":"jatah state","version":3,"node":"n1","cluster":"jatah"}` + "\nx"))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		if b, err := readState(data, ofN1); err == nil && len(b) > len(data) {
			t.Error("more than there was")
		}
	})
}

func TestStateName(t *testing.T) {
	seen := map[string]string{}
	for name, want := range map[string]string{"n1": "n1", "host.example": "host.example", "..": "%2E.", "a/b": "a%2Fb",
		"a%2Fb": "a%252Fb", "é": "%C3%A9",
		strings.Repeat("/", 128): "", strings.Repeat("/", 127) + "a": ""} {
		got := stateName(name)
		if want != "" {
			expect.Equal(t, "file name of "+name, got, want)
		}
		if len(got) > 160 || strings.ContainsAny(got, `/\:`) {
			t.Errorf("stateName(%q) = %q, want a short name without separators", name, got)
		}
		expect.Equal(t, "another node with the file "+got, seen[got], "")
		seen[got] = name
	}
}

// A crash tears only the last frame, so a bad frame before a good one has cost changes that were confirmed.
func TestOnlyTheLastFrameMayBeTorn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "n1.limits")
	err := errors.Join(os.WriteFile(path, nil, 0o600), appendFrame(path, []byte("a")), appendFrame(path, []byte("b")),
		appendFrame(path, []byte("c")))
	frames, readErr := os.ReadFile(path)
	expect.Is(t, "writing", errors.Join(err, readErr), nil)
	d := &Dir{cfg: Config{Logger: slog.New(slog.DiscardHandler)}}
	for whole, want := range []error{errDamaged, errDamaged, nil} {
		bad := bytes.Clone(frames)
		bad[whole*(frameHeader+1)+frameHeader] ^= 1
		changes, err := d.appendChanges(nil, stateFile{}, bad)
		expect.Is(t, "error", err, want)
		expect.Equal(t, "changes before the damage", len(changes), whole)
	}
}

func TestAHeaderIsNotReadInPart(t *testing.T) {
	h, _ := readHeader(strings.NewReader(`{"format":"jatah state","version":"five"}` + "\n"))
	expect.Equal(t, "header", h, stateHeader{})
}

func TestAWaitEndsWhenTheNodeStops(t *testing.T) {
	d, polls := Dir{stop: make(chan struct{})}, 0
	close(d.stop)
	expect.Equal(t, "done", d.await(func() bool { polls++; return polls > 3 }), false)
}
