package sheet

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestWhole(t *testing.T) {
	const ambiguous, wrong = "thousands or a fraction", "want a whole number"
	for _, c := range []struct {
		separator rune
		want      string
		cells     []string
	}{
		{',', "1200", []string{"1200", "+1200", "01200", "1200.0", "1200.000", "1,200", "1,200.00", "1.2E+03"}},
		{';', "1200", []string{"1200,0", "1 200", "1\u202f200", "1'200", "1.200,00", "1,2E+03"}},
		{';', "1200000", []string{"1.200.000", "1,200,000", "12,00,000"}},
		{',', "45000", []string{"45,000", "45,000.00", "45 000", "45000.000"}},
		{',', "0", []string{"0", "0.000"}},
		{',', ambiguous, []string{"1.200", "5.000"}},
		{';', ambiguous, []string{"1.200", "1,200"}},
		{',', wrong, []string{"", "-1", "1.5", "1,20", "0.500", "1200.500", "1,200.500", "1.200.0", "12%", "1e30", "NULL"}},
	} {
		for _, cell := range c.cells {
			n, err := (&Reader{Separator: c.separator}).Whole(cell)
			if err == nil && fmt.Sprint(n) != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q among %q: got %d, %v, want %s", cell, c.separator, n, err, c.want)
			}
		}
	}
}

func TestTime(t *testing.T) {
	for want, cells := range map[string][]string{
		"2027-01-31T00:00:00Z true": {
			"2027-01-31T00:00:00Z", "2027-01-31 00:00:00+00", "2027-01-31 05:30:00.000 +0530", "2027-01-30t19:00-05:00",
			"2027-01-31 00:00:00 UTC", "2027-01-31 00:00:00 +0000 UTC", "Sun, 31 Jan 2027 00:00:00 GMT", "1801353600",
			"1801353600000", "1801353600.000",
		},
		"2027-01-30T23:00:00Z false": {
			"2027-01-31", "2027-01-31T00:00:00", "2027/1/31 0:00", "31.01.2027 00:00", "1/31/2027 12:00:00 AM",
			"31/01/2027", "31-Jan-27", "January 31, 2027", "Jan 31, 2027, 12:00\u202fAM",
		},
		"2026-12-31T23:00:00Z false": {"1/1/2027"},
		"the day or the month":       {"01/02/2027", "1-2-2027 0:00"},
		"want a time":                {"Monday", "46418", "2027", "2027-02-30", "2027-01-31 25:00", "2027-01-31 0:00 CST"},
	} {
		for _, cell := range cells {
			at, hasZone, err := Time(cell, time.FixedZone("", 3600))
			got := fmt.Sprint(at.UTC().Format(time.RFC3339), " ", hasZone)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("%q: got %s, want %s", cell, got, want)
			}
		}
	}
}
