package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// steps are the list items and paragraphs of a section "Upgrade from COMMIT", each as one line.
type steps []string

var (
	fencedBlock  = regexp.MustCompile("(?s)```.*?```")
	stepBoundary = regexp.MustCompile(`\n\n|\n *(-|\d+\.) `)
	// A sentence ends with a dot and a space outside of backticks.
	firstSentence = regexp.MustCompile("^(`[^`]*`|[^`])*?(\\.\\** |$)")
	upToRemoved   = regexp.MustCompile(`^.* (removed|renamed)\b`)
)

const codeSpan = "`([^`]+)`"

func parseSteps(changelog, commit string) (all steps) {
	before, section, _ := strings.Cut(fencedBlock.ReplaceAllString(changelog, ""), "## Upgrade from "+commit+"\n")
	level := len("##") + len(before) - len(strings.TrimRight(before, "#"))
	nextSection := regexp.MustCompile(fmt.Sprintf(`(?m)^#{1,%d} `, level))
	for _, step := range stepBoundary.Split(nextSection.Split(section, 2)[0], -1) {
		all = append(all, strings.Join(strings.Fields(step), " "))
	}
	return all
}

func upgradeSteps(t *testing.T) steps { return stepsFrom(t, release) }

func stepsFrom(t *testing.T, commit string) steps {
	return parseSteps(current.read(t, "CHANGELOG.md"), commit)
}

// A user may come from any release, so the changelog keeps the steps from all of them.
func TestEveryOlderReleaseKeepsItsSteps(t *testing.T) {
	commits := strings.Fields(current.read(t, ".ci/releases"))
	for _, commit := range commits[:len(commits)-1] {
		if short := commit[:len(release)]; strings.Join(stepsFrom(t, short), "") == "" {
			t.Errorf("the changelog has no section \"Upgrade from %s\"", short)
		}
	}
}

// A breach is one thing of the release that this checkout has changed or removed.
type breach struct {
	name    string // as users write it
	removed bool
	what    string
}

// cover reports whether a step is about a breach. Only its first sentence counts, because the later ones name what to
// use instead. A removal must be called one, or else a step about a setting's default would let the setting disappear.
func (all steps) cover(b breach) bool {
	return slices.ContainsFunc(all, func(step string) bool {
		subject := firstSentence.FindString(step)
		if b.removed {
			subject = upToRemoved.FindString(subject)
		}
		return slices.Contains(matches(codeSpan, subject), b.name)
	})
}

// require fails the test unless a step is about a breach.
func (all steps) require(t *testing.T, b breach) {
	t.Helper()
	if all.cover(b) {
		t.Logf("deliberate: %s", b.what)
		return
	}
	t.Errorf("%s\n%s", strings.TrimSpace(b.what), b.advice())
}

func (b breach) advice() string {
	step, rule := "has changed: SAY HOW. SAY WHAT TO WRITE.", ""
	if b.removed {
		step, rule = "is removed. SAY WHAT TO USE INSTEAD.", `, and after it the word "removed" or "renamed"`
	}
	return fmt.Sprintf("Keep what %s had. If users gain from the break, add a step to CHANGELOG.md, "+
		"under \"### Upgrade from %[1]s\":\n\t- `%s` %s\nThe step's first sentence must have `%[2]s` in backticks%[4]s.",
		release, b.name, step, rule)
}

func TestAStepCoversOnlyTheNamesThatItIsAbout(t *testing.T) {
	all := parseSteps(strings.ReplaceAll(`
### Changes

- 'changed' is faster.

### Upgrade from 0123abcd

Breaking: everything.

- '--zone' and 'Limiter.Take' are
  removed, and 'jatah
  top' is renamed to 'jatah keys'. Write '--rack'.

#### A subsection

Text.
- 'burst' has another default. The old one is removed.
- **Set 'state_dir: none' in 'a. b'.** Then 'later' works.

  '''yaml
  - 'fenced'
  '''
1. 'last'

### Upgrade from 4567abcd

- 'older' is gone.
`, "'", "`"), "0123abcd")
	type covered struct{ change, removal bool }
	for want, names := range map[covered][]string{
		{change: true, removal: true}: {"--zone", "Limiter.Take", "jatah top"},
		{change: true}:                {"jatah keys", "burst", "state_dir: none", "a. b", "last"},
		{}: {
			"changed", "Breaking", "zone", "Take", "--rack", "state_dir", "later", "fenced", "older",
		},
	} {
		for _, name := range names {
			got := covered{all.cover(breach{name: name}), all.cover(breach{name: name, removed: true})}
			if got != want {
				t.Errorf("the steps cover of %q: %+v, want %+v", name, got, want)
			}
		}
	}
}

func TestTheAdviceHasAStepThatPasses(t *testing.T) {
	for _, b := range []breach{{name: "jatah.Start"}, {name: "--zone", removed: true}} {
		step := matches(`\t(- .*)`, b.advice())[0]
		if !parseSteps("\n### Upgrade from 0123abcd\n\n"+step, "0123abcd").cover(b) {
			t.Errorf("%q does not cover %+v", step, b)
		}
	}
}
