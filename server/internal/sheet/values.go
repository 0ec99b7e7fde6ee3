package sheet

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/lib/userinput"
)

// IsNull reports whether a cell is empty, or has a database's word for that.
func IsNull(cell string) bool { return cell == "" || cell == `\N` || strings.EqualFold(cell, "null") }

var (
	// grouped matches a whole number whose digits may be in groups, and whose fraction is zero. Groups come first,
	// so that 45,000 is not 45.
	grouped = regexp.MustCompile(`^\+?([1-9]\d{0,2}(?:([,.'’_\p{Zs}])\d{2,3})*([,.'’_\p{Zs}])\d{3}|\d+)(?:([.,])0+)?$`)
	// oneGroup matches the numbers that are a thousand times larger in one country than in another.
	oneGroup = regexp.MustCompile(`^\+?[1-9]\d{0,2}[.,]\d{3}$`)
	notDigit = regexp.MustCompile(`\D`)
	// finePerSecond matches a rate such as 2.500/s, but not 2.000/s.
	finePerSecond = regexp.MustCompile(`\.\d*[1-9]0*r?/s$`)
	// monthOrMinute matches the unit M, which stays, so that it is rejected.
	monthOrMinute = regexp.MustCompile(`[/\d\s]M(\PL|$)`)

	errNotWhole  = errors.New("want a whole number, at least 0")
	errAmbiguous = errors.New("which may be thousands or a fraction")
)

// Whole reads a whole number that is not negative, such as 1200, 1200.0, 1 200 or 1.2E+03.
func (r *Reader) Whole(cell string) (int64, error) {
	// Where commas separate the cells, they do not mark fractions.
	if oneGroup.MatchString(cell) && (r.Separator != ',' || strings.Contains(cell, ".")) {
		return 0, fmt.Errorf("%w: write only digits", errAmbiguous)
	}
	if match := grouped.FindStringSubmatch(cell); match != nil {
		digits, mark, lastMark, point := match[1], match[2], match[3], match[4]
		if mark != "" && mark != lastMark || point != "" && point == lastMark {
			return 0, errNotWhole
		}
		cell = notDigit.ReplaceAllString(digits, "")
	}
	n, err := userinput.ParseWhole(strings.Replace(cell, ",", ".", 1), 0)
	if err != nil {
		return 0, errNotWhole
	}
	return n, nil
}

// Rates rewrites a cell such as 10/s+1 200/h with each count in digits, as [Reader.Whole] reads it, and each unit
// in lower case. It fails only if a count is ambiguous, and keeps any other text, such as 0.5/s.
func (r *Reader) Rates(cell string) (string, error) {
	rates := userinput.SplitRates(cell)
	for i, rate := range rates {
		if !monthOrMinute.MatchString(rate) {
			rate = strings.ToLower(rate)
		}
		rates[i] = rate
		count, period, hasPeriod := strings.Cut(rate, "/")
		count = strings.TrimSuffix(strings.TrimSpace(count), "r") // as in nginx's 30r/m
		// Fractions per second are common, and the countries that group digits with dots separate cells with semicolons.
		isFraction := r.Separator == ',' && finePerSecond.MatchString(rate)
		switch n, err := r.Whole(count); {
		case err == nil && hasPeriod:
			rates[i] = fmt.Sprint(n, "/", period)
		case errors.Is(err, errAmbiguous) && !isFraction:
			return "", fmt.Errorf("%w: write thousands as in 20000/month, and a fraction as in 2.5/s or 1.1250/s", errAmbiguous)
		}
	}
	return strings.Join(rates, "+"), nil
}

// CheckRates returns the error of [Reader.Rates] for a text from outside a table, such as a string in JSON. As between
// commas, a fraction there has a point.
func CheckRates(text string) error {
	if _, err := (&Reader{Separator: ','}).Rates(text); err != nil {
		return fmt.Errorf("is %q, %w", userinput.Shorten(text), err)
	}
	return nil
}

var (
	// dateClockZone splits a time in upper case.
	dateClockZone = regexp.MustCompile(
		`^(.+?)(?:[T, ]+(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[AP]M)?) ?(Z|UTC|GMT|[+-][\d:]+)?(?: UTC)?)?$`)

	dateLayouts = []string{
		"2006-1-2", "2006/1/2", "2006.1.2", "20060102", "2.1.2006", "2.1.06", "1/2/2006", "2/1/2006", "1-2-2006",
		"2-1-2006", "2 Jan 2006", "2-Jan-2006", "2-Jan-06", "2 January 2006", "Jan 2, 2006", "January 2, 2006",
		"Mon, 2 Jan 2006",
	}
	clockLayouts = []string{"", "15:04:05", "15:04", "3:04:05PM", "3:04PM"}
	zoneLayouts  = []string{"Z07:00", "Z0700", "Z07"}

	errNoTime = errors.New("want a time such as 2027-01-01T00:00:00Z")
)

// Time reads a date with an optional time of day and zone, or a Unix time in seconds or milliseconds. A time without a
// zone is in local, and then hasZone is false.
func Time(cell string, local *time.Location) (t time.Time, hasZone bool, err error) {
	if t, err := time.Parse(time.RFC3339, cell); err == nil {
		return t, true, nil
	}
	switch n, _ := strconv.ParseFloat(cell, 64); {
	case 1e9 <= n && n < 1e10:
		return time.UnixMilli(int64(n * 1000)), true, nil
	case 1e12 <= n && n < 1e13:
		return time.UnixMilli(int64(n)), true, nil
	}
	match := dateClockZone.FindStringSubmatch(strings.ToUpper(strings.Join(strings.Fields(cell), " ")))
	if match == nil {
		return t, false, errNoTime
	}
	date, errDate := parseOneOf(dateLayouts, match[1])
	clock, errClock := parseOneOf(clockLayouts, strings.ReplaceAll(match[2], " ", ""))
	var errZone error
	switch zone := match[3]; zone {
	case "":
	case "UTC", "GMT":
		local = time.UTC
	default:
		t, errZone = parseOneOf(zoneLayouts, zone)
		_, offset := t.Zone()
		local = time.FixedZone("", offset)
	}
	t = time.Date(date.Year(), date.Month(), date.Day(),
		clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), local)
	return t, match[3] != "", cmp.Or(errDate, errClock, errZone)
}

// parseOneOf requires that all layouts that fit the text agree on its meaning.
func parseOneOf(layouts []string, text string) (found time.Time, err error) {
	err = errNoTime
	for _, layout := range layouts {
		switch t, mismatch := time.ParseInLocation(layout, text, time.UTC); {
		case mismatch != nil:
		case err == nil && !t.Equal(found):
			return found, errors.New("which may begin with the day or the month: write it as in 2027-01-31")
		default:
			found, err = t, nil
		}
	}
	return found, err
}
