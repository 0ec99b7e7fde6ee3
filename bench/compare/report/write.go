package report

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// quotingPages may quote the summary of a suite, between "<!-- numbers of NAME -->" and endOfQuote.
var quotingPages = []string{"README.md", "README.id.md"}

const endOfQuote = "<!-- end of numbers -->"

// Page returns the results as Markdown.
func (s Suite) Page(m Meta, set Set) string {
	page := fmt.Sprintf("# Results of %#q at commit %s\n\n- %s\n\n%s\n## All results\n\n%s\n",
		s.Name, m.Commit, strings.Join(m.Facts, "\n- "), s.Summary.markdown(set), s.Doc)
	if set.hasRounds() {
		page += "\nA cell has the median and the range of the rounds.\n"
	}
	page += set.details()
	noted := slices.DeleteFunc(slices.Clone(set), func(one Sample) bool { return one.Note == "" })
	if notes := noted.distinct(func(one Sample) string { return one.Peer + ": " + one.Note }); notes != nil {
		page += "\n- " + strings.Join(notes, "\n- ") + "\n"
	}
	return wrap(page)
}

// Publish replaces the suite's page, its chart and the quotes of its summary in the repository at root.
func (s Suite) Publish(root string, m Meta, set Set) error {
	stem := "bench/results/" + s.Name
	files := map[string]string{stem + ".md": s.Page(m, set)}
	if s.Chart != nil {
		files[stem+".svg"] = s.Chart(set)
	}
	for _, name := range quotingPages {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return err
		}
		begin := "<!-- numbers of " + s.Name + " -->\n"
		before, rest, _ := strings.Cut(string(text), begin)
		if _, after, ok := strings.Cut(rest, endOfQuote); ok {
			source := fmt.Sprintf("\n[Measured at %s](%s.md).\n", m.Commit, stem)
			files[name] = before + begin + wrap(s.Summary.markdown(set)) + source + endOfQuote + after
		}
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
