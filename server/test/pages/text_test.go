package pages

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link        = regexp.MustCompile(`(?m)(?:\]\(|src="|^\[[^]]+\]: )([^)"\s]+)`)
	codeSpan    = regexp.MustCompile("`[^`]*`")
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
	pageInCode  = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// A block under another name for its language would escape the tests.
func TestBlocksNameALanguageThatIsTested(t *testing.T) {
	eachPage(t, func(t *testing.T, p page) {
		for _, b := range p.blocks {
			if slices.Contains([]string{"", "bash", "shell", "console", "yml", "golang"}, b.language) {
				t.Errorf("%s:%d: no test reads the language %q: use go, sh, yaml or text", p.path, b.line, b.language)
			}
		}
	})
}

// links returns the targets of the page's links within the repository, as paths from its root.
func (p page) links() (targets []string) {
	for _, m := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(p.prose, ""), -1) {
		if strings.HasPrefix(m[1], "#") {
			targets = append(targets, p.path+m[1])
		} else if !strings.Contains(m[1], ":") {
			targets = append(targets, path.Join(path.Dir(p.path), m[1]))
		}
	}
	return targets
}

// follow looks for the file and the heading that a link names. It makes anchors of headings as GitHub does.
func follow(t *testing.T, target string) error {
	file, anchor, _ := strings.Cut(target, "#")
	if !exists(file) {
		return fmt.Errorf("%s does not exist", file)
	}
	if anchor == "" {
		return nil
	}
	prose := readPage(t, file).prose
	if strings.Contains(prose, `<a id="`+anchor+`">`) { // keeps the links to a renamed heading working
		return nil
	}
	for _, m := range heading.FindAllStringSubmatch(prose, -1) {
		if anchor == strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") {
			return nil
		}
	}
	return fmt.Errorf("%s has no heading #%s", file, anchor)
}

func TestLinksLeadSomewhere(t *testing.T) {
	eachPage(t, func(t *testing.T, p page) {
		for _, target := range p.links() {
			if err := follow(t, target); err != nil {
				t.Errorf("%s: broken link: %v", p.path, err)
			}
		}
	})
}

func TestCodeNamesPagesThatExist(t *testing.T) {
	for _, file := range files(t, "") {
		text := read(t, file)
		if !strings.Contains(text, "docs/") {
			continue
		}
		for _, target := range pageInCode.FindAllString(text, -1) {
			if err := follow(t, target); err != nil {
				t.Errorf("%s: broken reference: %v", file, err)
			}
		}
	}
}

func TestAnIndexListsEveryPage(t *testing.T) {
	listed := []string{"docs/README.md"}
	for _, file := range files(t, "/README.md") {
		listed = append(listed, readPage(t, file).links()...)
	}
	for _, file := range files(t, ".md") {
		if strings.HasPrefix(file, "docs/") && !slices.Contains(listed, file) {
			t.Errorf("%s: link the page in docs/README.md, or in the README.md of its folder", file)
		}
	}
}

var gap = regexp.MustCompile(`(?m)^\s*(//|#) \.\.\.$`)

func TestExcerptsAreInTheirFiles(t *testing.T) {
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	eachPage(t, func(t *testing.T, p page) {
		for _, b := range p.blocks {
			if !b.has("from") {
				continue
			}
			rest := words(read(t, b.notes["from"]))
			for _, part := range gap.Split(b.text, -1) {
				var found bool
				if _, rest, found = strings.Cut(rest, words(part)); !found {
					t.Errorf("%s:%d: %s lacks these lines:\n%s", p.path, b.line, b.notes["from"], part)
					break
				}
			}
		}
	})
}

// numbers matches the part of a page that quotes results, and resultsLink the pages of results that it links.
var (
	numbers     = regexp.MustCompile(`(?s)<!-- numbers of .*<!-- end of numbers -->`)
	resultsLink = regexp.MustCompile(`bench/results/\S+\.md`)
)

func TestQuotedNumbersWereMeasured(t *testing.T) {
	for _, file := range []string{"README.md", "README.id.md"} {
		quoted := numbers.FindString(read(t, file))
		pages := resultsLink.FindAllString(quoted, -1)
		if pages == nil {
			t.Fatalf("%s quotes no page of results", file)
		}
		for line := range strings.Lines(quoted) {
			hasRow := func(page string) bool { return strings.Contains(read(t, page), line) }
			if strings.HasPrefix(line, "|") && !slices.ContainsFunc(pages, hasRow) {
				t.Errorf("%s: none of %v has the row %q", file, pages, line)
			}
		}
	}
}
