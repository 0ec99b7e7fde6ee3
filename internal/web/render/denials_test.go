package render

import (
	"bytes"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/test/kit/expect"
)

// page is a log in a buffer, each line with the second in which it came.
type page struct {
	mu    sync.Mutex
	begin time.Time
	lines []string
}

func (p *page) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lines = append(p.lines, fmt.Sprintf("%v %s", time.Since(p.begin), bytes.TrimSpace(b)))
	return len(b), nil
}

func newPage() (*page, *slog.Logger) {
	p := &page{begin: time.Now()}
	return p,
		slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey || a.Key == slog.LevelKey {
				return slog.Attr{}
			}
			return a
		}}))
}

// read gives the lines so far.
func (p *page) read() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.lines)
}

// The first denial is logged at once and the others as a sum. No count is lost.
func TestOneLineASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, logger := newPage()
		l := NewDenialLog(logger, 0)
		for i := range 100 {
			l.Note("api", fmt.Sprint("user ", i), 1500*time.Microsecond)
			l.Note("sms", "b", bucket.Never)
			time.Sleep(24 * time.Millisecond) // never at the moment of a line
		}
		time.Sleep(time.Hour)
		l.mu.Lock()
		expect.Equal(t, "remembered limits", len(l.recent), 0)
		l.mu.Unlock()
		l.Note("api", "late", 0)
		time.Sleep(time.Minute)
		lines := p.read()
		for i, line := range lines { // both limits have a line at the same moment, in either order
			if i%2 == 0 && i+1 < len(lines) && strings.Contains(line, "sms") {
				lines[i], lines[i+1] = lines[i+1], lines[i]
			}
		}
		expect.Equal(t, "log", lines, []string{
			`0s msg=denied limit=api key="user 0" retry_after=2ms`,
			`0s msg=denied limit=sms key=b retry_after=never`,
			`1s msg=denied limit=api key="user 1" retry_after=2ms requests=41`,
			`1s msg=denied limit=sms key=b retry_after=never requests=41`,
			`2s msg=denied limit=api key="user 42" retry_after=2ms requests=42`,
			`2s msg=denied limit=sms key=b retry_after=never requests=42`,
			`3s msg=denied limit=api key="user 84" retry_after=2ms requests=16`,
			`3s msg=denied limit=sms key=b retry_after=never requests=16`,
			`1h0m2.4s msg=denied limit=api key=late retry_after=0s`})
	})
}

func TestFloodsOfDenials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, logger := newPage()
		l := NewDenialLog(logger, 10*time.Second)
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for i := range 10_000 {
					l.Note("api", fmt.Sprint(i), time.Second)
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Minute)
		if lines := p.read(); len(lines) != 2 || !regexp.MustCompile(`^10s .*requests=79999$`).MatchString(lines[1]) {
			t.Errorf("log = %q, want a second line after 10s with requests=79999", lines)
		}
		expect.Equal(t, "allocations of a denial", testing.AllocsPerRun(1000, func() { l.Note("api", "a", 0) }), 0)
		time.Sleep(time.Minute)
	})
}

// Any key is logged on one line, without control characters.
func TestKeysAreHarmless(t *testing.T) {
	for _, c := range []struct{ key, want string }{
		{"user:42", "user:42"},
		{"a\nmsg=forged\x1b[31m", `a\nmsg=forged\x1b[31m`},
		{"\u202eevil\u0000", `\u202eevil\x00`},
		{"<b>ü</b>", "<b>ü</b>"},
		{"\xff", `\xff`},
		{keys.Join("a", "b\n", ""), `[a, b\n, ]`},
		{strings.Repeat("x", 1000), strings.Repeat("x", 80) + "..."},
		{keys.Join(strings.Repeat("x", 500), "y"), "[" + strings.Repeat("x", 79) + "..., ...]"},
	} {
		if got := formatKey(c.key); got != c.want {
			t.Errorf("%q is shown as %q, want %q", c.key, got, c.want)
		}
	}
}

func TestNilLogsNothing(t *testing.T) {
	var l *DenialLog
	l.Note("api", "a", time.Second)
}

func BenchmarkNote(b *testing.B) {
	_, logger := newPage()
	l := NewDenialLog(logger, time.Hour)
	b.ReportAllocs()
	for b.Loop() {
		l.Note("api", "user:42", time.Second)
	}
}

func TestAFloodOfDefinitionsSharesOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, logger := newPage()
		log := NewDenialLog(logger, 0)
		for i := range 100 {
			log.NoteInline(fmt.Sprint(i, "/h"), "k", time.Second)
		}
		log.Note("api", "k", time.Second)
		time.Sleep(3 * defaultLogInterval)
		expect.Equal(t, "log", p.read()[maxInlineLimits:], []string{
			"0s msg=denied limit=(inline) key=k retry_after=1s",
			"0s msg=denied limit=api key=k retry_after=1s",
			"1s msg=denied limit=(inline) key=k retry_after=1s requests=89"})
	})
}
