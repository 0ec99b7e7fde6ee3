package accesslog

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/sitelog"
)

// readAll reads logs with the names 0, 1 and so on. It checks the order of the entries and the sum of the counts.
func readAll(t *testing.T, o Options, logs ...string) ([]*Entry, Summary, error) {
	t.Helper()
	var sources []Source
	for i, log := range logs {
		sources = append(sources, Source{fmt.Sprint(i), strings.NewReader(log)})
	}
	var entries []*Entry
	s, err := Read(sources, o, func(e *Entry) error {
		entries = append(entries, e)
		return nil
	})
	if !slices.IsSortedFunc(entries, func(a, b *Entry) int { return a.Time.Compare(b.Time) }) {
		t.Error("the entries are out of order")
	}
	if err == nil && s.Lines-s.Unreadable-s.TooLate != int64(len(entries)) {
		t.Errorf("%d entries, but the summary is %+v", len(entries), s)
	}
	return entries, s, err
}

// lines returns n lines of the time noon + after.
func lines(n int, after time.Duration) string {
	return strings.Repeat(`::1 - - [`+noon.Add(after).Format(stampLayout)+`] "GET / HTTP/1.1" 200 5`+"\n", n)
}

// steady returns 100 lines for each second.
func steady(from, to time.Duration) string {
	var log strings.Builder
	for at := from; at < to; at += time.Second {
		log.WriteString(lines(100, at))
	}
	return log.String()
}

func zipped(t *testing.T, log string) string {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, log)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestOrderOfTime(t *testing.T) {
	scale.SkipIfSmall(t)
	const day, year = 24 * time.Hour, 365 * 24 * time.Hour
	const half = 12 * time.Minute // two halves are more than the window holds
	early, late := steady(0, half), steady(half, 2*half)
	few := lines(20, 0)
	for _, c := range []struct {
		name    string
		logs    []string
		tooLate int64
	}{
		{"rotated files, newest first", []string{late, "", early}, 0},
		{"parallel servers, one with a wrong time", []string{early + late, few + lines(1, 50*time.Minute) + early}, 0},
		{"late lines", []string{early + late + lines(1, 2*half-time.Minute) + lines(2, 0)}, 2},
		{"absurd times within", []string{few + lines(2, year) + few + lines(1, -day) + few}, 3},
		{"absurd times at the ends", []string{lines(1, -year) + few + lines(1, year), lines(1, day) + few}, 3},
		{"pauses", []string{few + lines(1, day) + lines(1, 2*day) + lines(20, year)}, 0},
		{"small files joined newest first", []string{lines(20, 2*day) + lines(20, day) + few}, 0},
	} {
		_, s, err := readAll(t, Options{}, c.logs...)
		if err != nil {
			t.Fatal(err)
		}
		if s.Unreadable != 0 || s.TooLate != c.tooLate {
			t.Errorf("%s: got %+v, want none unreadable and %d too late", c.name, s, c.tooLate)
		}
	}
}

func TestALogWithItsNewestLinesFirstIsReadOrRejected(t *testing.T) {
	scale.SkipIfSmall(t)
	for _, c := range []struct {
		name  string
		times int
		gap   time.Duration
		each  int // lines at each time
		want  error
	}{
		{"fits into the window", 1000, time.Second, 1, nil},
		{"longer than the window", 2000, time.Second, 100, ErrOrder},
		{"hours between the lines", 100, 2 * time.Hour, 1, ErrOrder},
	} {
		var log strings.Builder
		for i := range c.times {
			log.WriteString(lines(c.each, -time.Duration(i)*c.gap))
		}
		_, s, err := readAll(t, Options{}, log.String())
		if !errors.Is(err, c.want) || err == nil && s.TooLate > 0 {
			t.Errorf("%s: got %+v and the error %v, want %v", c.name, s, err, c.want)
		}
	}
}

func TestLinesOfEveryShape(t *testing.T) {
	long := func(n int) string { return strings.Replace(lines(1, 0), "GET /", "GET /"+strings.Repeat("a", n), 1) }
	first := "\xef\xbb\xbf" + caddyAccess + "\r\n\r\nnonsense\r\n"
	second := long(3*bufferSize) + long(2*maxLine) + traefikAccess
	entries, s, err := readAll(t, Options{}, zipped(t, first)+zipped(t, second))
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "lines", s.Lines, 5)
	expect.Equal(t, "unreadable lines", s.Unreadable, 2)
	expect.Equal(t, "first unreadable line", s.FirstUnreadable, Line{"0", 3, "nonsense", errNoFormat.Error()})
	expect.Equal(t, "formats", s.Formats, []string{"Caddy", "combined", "Traefik"})
	expect.Equal(t, "length of the long path", len(entries[0].Path), maxValue)
}

func TestLongValuesShrinkTheWindow(t *testing.T) {
	w := window{each: func(*Entry) error { return nil }}
	e := &Entry{Time: noon, Path: strings.Repeat("a", maxValue)}
	for range 3 * windowBytes / maxValue {
		if err := w.add(e); err != nil || len(w.held)*maxValue > windowBytes {
			t.Fatalf("the window holds %d entries, error %v", len(w.held), err)
		}
	}
}

func TestErrors(t *testing.T) {
	good := lines(5, 0)
	if _, _, err := readAll(t, Options{}, good, "a,b\n"); !errors.Is(err, ErrUnknownFormat) {
		t.Errorf("a short table: %v", err)
	}
	_, s, err := readAll(t, Options{}, strings.Repeat("a,b\n", 100*patience))
	if !errors.Is(err, ErrUnknownFormat) || s.Lines > 2*patience {
		t.Errorf("a long table: %v after %d lines", err, s.Lines)
	}
	if _, _, err := readAll(t, Options{Field: "request.nope"}, good, caddyAccess); !errors.Is(err, ErrNoField) {
		t.Errorf("a wrong field: %v", err)
	}
	if _, _, err := readAll(t, Options{}, zipped(t, good)[:30]); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("half of a gzip file: %v", err)
	}
	stop := errors.New("stop")
	for _, r := range []io.Reader{iotest.ErrReader(stop), strings.NewReader(good)} {
		if _, err := Read([]Source{{"a", r}}, Options{}, func(*Entry) error { return stop }); !errors.Is(err, stop) {
			t.Errorf("got %v, want the error of the reader or of the function", err)
		}
	}
}

func site(tb testing.TB, o sitelog.Options) (string, int) {
	tb.Helper()
	var log strings.Builder
	lineCount, err := sitelog.Write(&log, o)
	if err != nil {
		tb.Fatal(err)
	}
	return log.String(), lineCount
}

var siteFormats = []sitelog.Format{sitelog.Combined, sitelog.Caddy, sitelog.Traefik}

func TestEachFormatTellsTheSameDay(t *testing.T) {
	scale.SkipIfSmall(t)
	var first map[Entry]int
	for _, format := range siteFormats {
		log, lineCount := site(t, sitelog.Options{People: 20, Format: format})
		entries, s, err := readAll(t, Options{}, log)
		if err != nil || len(entries) != lineCount {
			t.Fatalf("%s: got %+v and error %v, want %d entries", format, s, err, lineCount)
		}
		counts := map[Entry]int{}
		office := map[string]bool{}
		for _, e := range entries {
			e.Time = time.Time{} // Caddy logs the end of a request
			e.Coarse = true
			counts[*e]++
			if e.Address == sitelog.OfficeAddress {
				office[e.Account] = true
			}
		}
		if len(office) != sitelog.OfficeSize {
			t.Errorf("%s: the office has %d accounts", format, len(office))
		}
		if first == nil {
			first = counts
		}
		if !maps.Equal(counts, first) {
			t.Errorf("%s differs from %s", format, siteFormats[0])
		}
	}
}

func BenchmarkRead(b *testing.B) {
	const n = 300_000
	for _, format := range siteFormats {
		b.Run(string(format), func(b *testing.B) {
			log, _ := site(b, sitelog.Options{Lines: n, Format: format})
			for b.Loop() {
				s, err := Read([]Source{{"site", strings.NewReader(log)}}, Options{}, func(*Entry) error { return nil })
				if read := s.Lines - s.Unreadable - s.TooLate; err != nil || read != n {
					b.Fatalf("Read = %+v, %v; want %d entries", s, err, n)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/line")
		})
	}
}
