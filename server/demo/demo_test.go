package demo

import (
	"bytes"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
)

const second = time.Second

// played is a run of ten seconds with a kill at 4 s and a return at 8 s, in
// which the hot key was admitted perSecond tokens a second after the burst.
func played(fallback jatah.Fallback, admittedPerSecond int, extra ...record) *scenario {
	s := &scenario{Options: Options{
		Limit: spec.Spec{Name: "api", Rate: jatah.PerSecond(10), Burst: 10, Mode: jatah.Strict,
			Fallback: fallback},
		Duration: 10 * second,
	}, length: 10 * second}
	for _, name := range []string{"n1", "n2", "n3"} {
		s.processes = append(s.processes, &process{name: name})
	}
	s.journal = newJournal(users)
	s.load = &load{}
	s.fault = fault{killed: 4 * second, back: 8 * second}
	for range 10 {
		s.journal.add(record{key: 0, outcome: admitted})
	}
	for at := second / time.Duration(admittedPerSecond); at < 10*second; at += second / time.Duration(
		admittedPerSecond) {
		s.journal.add(record{sent: at, done: at, key: 0, outcome: admitted})
		s.journal.add(record{sent: at, done: at + time.Millisecond, key: 0, outcome: denied})
	}
	for _, r := range extra {
		s.journal.add(r)
	}
	return s
}

// words is the verdict with single spaces.
func words(v verdict) string { return strings.Join(strings.Fields(strings.Join(v.lines, " ")), " ") }

func TestVerdictKeepsWhatIsWithinThePromise(t *testing.T) {
	v := conclude(played(jatah.FallbackShare, 10))
	text := strings.Join(v.lines, "\n")
	if !v.kept {
		t.Errorf("not kept:\n%s", text)
	}
	for _, want := range []string{"the limit allows b + r·t = 10 + 10·10.0 = 110",
		"admitted beyond the limit 0 0 0", "Both promises were kept."} {
		if !strings.Contains(words(v), want) {
			t.Errorf("lacks %q:\n%s", want, text)
		}
	}
}

func TestVerdictIsBrokenByOverAdmissionBeforeTheKill(t *testing.T) {
	v := conclude(played(jatah.FallbackShare, 20))
	if text := strings.Join(v.lines, "\n"); v.kept || !strings.Contains(text, "BROKEN") {
		t.Errorf("kept:\n%s", text)
	}
}

func TestVerdictCountsBothPromisesInEachPhase(t *testing.T) {
	at := func(when time.Duration, n int, r record) []record {
		r.sent, r.done = when, when
		return slices.Repeat([]record{r}, n)
	}
	const share, wait, allow = jatah.FallbackShare, jatah.FallbackWait, jatah.FallbackAllow
	byFallback, no := record{node: 1, byFallback: true}, record{key: 1, outcome: denied}
	for name, c := range map[string]struct {
		fallback jatah.Fallback
		extra    []record
		kept     bool
		want     string
	}{
		"a share":               {share, at(5*second, 4, byFallback), true, "beyond the limit 0 4 0"},
		"two acting owners too": {share, at(5*second, 25, byFallback), true, "beyond the limit 0 25 0"},
		"more than these":       {share, at(5*second, 27, byFallback), false, "beyond the limit 0 27 0"},
		"wait has no share":     {wait, at(second, 4, byFallback), false, "beyond the limit 4 0 0"},
		"allow":                 {allow, at(5*second, 15, byFallback), true, "not checked"},
		"confirmed":             {wait, at(5*second, 2, record{}), false, "ada got 2 more than promised"},
		"not copied":            {share, at(5*second, 2, record{}), true, "beyond the limit 0 2 0"},
		"all is forgotten":      {wait, at(5*second, 10, record{}), false, "beyond the limit 0 10 0"},
		"a false denial":        {share, at(9*second, 1, no), false, "denials 0 of 0 0 of 0 1 of 1"},
		"over the limit":        {share, append(at(0, 10, record{key: 1}), at(1, 1, no)...), true, "denials 0 of 8 0"},
		"unavailable": {wait, at(5*second, 1, record{key: 1, outcome: denied, byFallback: true}), true,
			"1 request within the limit"},
	} {
		if v := conclude(played(c.fallback, 10, c.extra...)); v.kept != c.kept || !strings.Contains(words(v), c.want) {
			t.Errorf("%s: kept is %v; want %v and %q in\n%s", name, v.kept, c.kept, c.want, strings.Join(v.lines, "\n"))
		}
	}
}

func TestVerdictChecksEveryUser(t *testing.T) {
	var other []record
	for range 12 {
		other = append(other, record{sent: second, done: second, key: 3, outcome: admitted})
	}
	if v := conclude(played(jatah.FallbackShare, 10, other...)); v.kept {
		t.Errorf("over-admission of another user is not seen:\n%s", strings.Join(v.lines, "\n"))
	}
}

func TestVerdictTakesAPauseForAFault(t *testing.T) {
	s := played(jatah.FallbackShare, 11) // up to 4 tokens too many before the kill
	s.fault.pauses, s.fault.pausesBefore = 1, 1
	if v := conclude(s); !v.kept || !strings.Contains(strings.Join(v.lines, "\n"), "1 pause") {
		t.Errorf("not kept:\n%s", strings.Join(v.lines, "\n"))
	}
}

// The node was ready again at the very end, or a moment after it.
func TestVerdictOfATimeWithoutRequestsIsADash(t *testing.T) {
	for _, back := range []time.Duration{10 * second, 10*second + time.Millisecond} {
		s := played(jatah.FallbackShare, 10)
		s.fault.back = back
		if text := strings.Join(conclude(s).lines, "\n"); !strings.Contains(text, "while n1 was gone, - after\n") {
			t.Errorf("back at %v:\n%s", back, text)
		}
	}
}

func TestSummaryCountsAndRanks(t *testing.T) {
	var records []record
	for i := range 100 {
		records = append(records, record{done: time.Duration(i+1) * time.Millisecond, outcome: outcome(i % 2)})
	}
	records = append(records, record{done: time.Hour, outcome: failed})
	s := summarize(records, func(record) bool { return true })
	want := summary{
		admitted: 50, denied: 50, failed: 1, p50: 51 * time.Millisecond, p99: 100 * time.Millisecond,
		slowest: 100 * time.Millisecond,
	}
	if s != want || s.offered() != 101 {
		t.Errorf("got %+v, want %+v", s, want)
	}
	if s := summarize(records, func(record) bool { return false }); s != (summary{}) {
		t.Errorf("of nothing: %+v", s)
	}
}

func TestRecentRecordsAreFoundThoughOutOfOrder(t *testing.T) {
	j := newJournal(users)
	for _, ms := range []int{0, 500, 990, 1010, 1005, 1500} {
		j.add(record{done: time.Duration(ms) * time.Millisecond})
	}
	n := 0
	for _, r := range j.since(second) {
		if r.done >= second {
			n++
		}
	}
	if n != 3 {
		t.Errorf("%d records since 1 s, want 3", n)
	}
	if len(j.all()) != 6 {
		t.Errorf("%d records in all, want 6", len(j.all()))
	}
}

func TestLoadIsSkewedAndAvoidsADeadNode(t *testing.T) {
	l := &load{services: make([]*service, nodes), nodes: []float64{0.9, 0.05, 0.05}, keys: []float64{0.7, 0.3}}
	rng := rand.New(rand.NewPCG(1, 2))
	count := func() (counts [nodes]int) {
		for range 10_000 {
			counts[l.pick(rng).node]++
		}
		return counts
	}
	if c := count(); c[0] < 8800 || c[0] > 9200 || c[1] < 300 || c[2] < 300 {
		t.Errorf("requests per node %v, want about 9000, 500, 500", c)
	}
	l.down[0].Store(true)
	if c := count(); c[0] != 0 || c[1] < 9000 {
		t.Errorf("requests per node %v with node 0 dead", c)
	}
}

var samplePicture = picture{
	elapsed: 12 * second, total: 20 * second, fallbacks: 1234, lost: 56789,
	rows: []row{
		{name: "n1", state: "up", note: "90 % of the load",
			last: summary{12345, 12345, 12345, 99 * second, 99 * second, 0}},
		{name: "n2", state: "killed"}, {name: "n3", state: "starting", note: "owns ada"},
	},
	hot: gauge{user: "ada", admitted: 123456, allowed: 234567, lastSecond: 1234, rate: "1000/s"},
}

var escape = regexp.MustCompile("\x1b\\[[0-9;?]*[A-Za-z]")

func TestPlainScreenHasNoEscapeCodes(t *testing.T) {
	var out bytes.Buffer
	s := newScreen(&out, false)
	s.note("a note")
	s.show(samplePicture)
	s.settle()
	s.close()
	if text := out.String(); strings.Contains(text, "\x1b") || strings.Count(text, "\n") != 2 ||
		!strings.Contains(text, "n2 killed") {
		t.Errorf("printed %q", text)
	}
}

// A tiny terminal plays the screen's escape codes. It must end up with the notes, the last picture and the later text,
// in this order.
func TestTerminalScreenRedrawsInPlaceAndKeepsNotes(t *testing.T) {
	var out bytes.Buffer
	s := newScreen(&out, true)
	s.note("first")
	s.show(samplePicture)
	s.note("second")
	s.show(samplePicture)
	s.settle()
	s.note("verdict")
	s.close()
	if !strings.HasSuffix(out.String(), showCursor) {
		t.Error("the cursor stays hidden")
	}
	want := append([]string{"first", "second"}, drawPicture(samplePicture)...)
	want = append(want, "verdict")
	for i := range want {
		want[i] = strings.TrimRight(escape.ReplaceAllString(want[i], ""), " ")
	}
	got := playTerminal(t, out.String())
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("on the screen:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// playTerminal returns the text as a terminal shows it. It tracks no column, because the screen begins every line at
// the left.
func playTerminal(t *testing.T, text string) []string {
	t.Helper()
	var lines []string
	row := 0
	var line strings.Builder
	put := func(clear bool) {
		for len(lines) <= row {
			lines = append(lines, "")
		}
		old := lines[row]
		if n := utf8.RuneCountInString(line.String()); !clear && n < utf8.RuneCountInString(old) {
			line.WriteString(string([]rune(old)[n:]))
		}
		lines[row] = strings.TrimRight(line.String(), " ")
	}
	cleared := false
	for len(text) > 0 {
		switch code := escape.FindString(text); {
		case strings.HasPrefix(text, clearLine):
			cleared, text = true, text[len(clearLine):]
		case strings.HasPrefix(text, clearBelow):
			lines, text = lines[:min(row, len(lines))], text[len(clearBelow):]
		case code != "" && strings.HasPrefix(text, code):
			if strings.HasSuffix(code, "A") {
				n := 0
				for _, d := range code[2 : len(code)-1] {
					n = 10*n + int(d-'0')
				}
				row -= n
				if row < 0 {
					t.Fatalf("the cursor goes above the first line")
				}
			}
			text = text[len(code):]
		case text[0] == '\n':
			put(cleared)
			row, cleared, text = row+1, false, text[1:]
			line.Reset()
		case text[0] == '\r':
			text = text[1:]
		default:
			r, n := utf8.DecodeRuneInString(text)
			line.WriteRune(r)
			text = text[n:]
		}
	}
	return lines
}
