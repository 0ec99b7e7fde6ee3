package pages

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

// page is a Markdown file, split into prose and fenced blocks.
type page struct {
	path, text string
	prose      string // the text with the lines of all blocks emptied
	blocks     []block
}

type block struct {
	language, text string
	line           int               // of the opening fence
	notes          map[string]string // the comments above the fence, by their first word
}

func (b block) has(note string) bool {
	_, ok := b.notes[note]
	return ok
}

// files lists the repository's files that end in suffix, by their path from its root.
func files(t *testing.T, suffix string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "node_modules", "testdata", "results"}, d.Name()):
			return fs.SkipDir
		case d.Type().IsRegular() && path != ".git" && path != "jatah" && strings.HasSuffix(path, suffix):
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil || len(paths) == 0 {
		t.Fatalf("found %d files *%s: %v", len(paths), suffix, err)
	}
	return paths
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func exists(path string) bool {
	_, err := os.Stat(filepath.Join(root, path))
	return err == nil
}

var (
	fence = regexp.MustCompile("^( *)```(.*)$")
	note  = regexp.MustCompile(`^ *<!-- (\w+):? ?(.*?) ?-->$`)
)

func readPage(t *testing.T, path string) page {
	t.Helper()
	p := page{path: path, text: read(t, path)}
	lines := strings.Split(p.text, "\n")
	notes := map[string]string{}
	var open *block
	var indent string
	for i, line := range lines {
		switch f, n := fence.FindStringSubmatch(line), note.FindStringSubmatch(line); {
		case open != nil && f != nil:
			p.blocks, open = append(p.blocks, *open), nil
		case open != nil:
			open.text += strings.TrimPrefix(line, indent) + "\n"
		case f != nil:
			open, indent = &block{language: f[2], line: i + 1, notes: notes}, f[1]
			notes = map[string]string{}
		case n != nil:
			notes[n[1]] = strings.TrimSpace(notes[n[1]] + "\n" + n[2])
		case line != "":
			clear(notes)
			continue
		}
		lines[i] = ""
	}
	if open != nil {
		t.Errorf("%s:%d: the block has no end", path, open.line)
	}
	p.prose = strings.Join(lines, "\n")
	return p
}

// eachPage runs one subtest for each page.
func eachPage(t *testing.T, check func(*testing.T, page)) {
	for _, path := range files(t, ".md") {
		t.Run(strings.ReplaceAll(path, "/", ":"), func(t *testing.T) { check(t, readPage(t, path)) })
	}
}

// eachBlock checks all blocks of one language that are no excerpts.
func eachBlock(t *testing.T, language string, check func(*testing.T, block) error) {
	eachPage(t, func(t *testing.T, p page) {
		for _, b := range p.blocks {
			if b.language != language || b.has("from") {
				continue
			}
			if err := check(t, b); err != nil {
				t.Errorf("%s:%d: invalid %s block: %v", p.path, b.line, language, err)
			}
		}
	})
}
