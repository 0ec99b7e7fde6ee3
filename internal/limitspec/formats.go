package limitspec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/words"
)

func checkName(name string) error { return validateAlone(jatah.Limit{Name: name}) }

func checkCalendar(unit string) error {
	return validateAlone(jatah.Limit{Algorithm: jatah.FixedWindow, Calendar: unit})
}

func checkTimezone(zone string) error {
	return validateAlone(jatah.Limit{Algorithm: jatah.FixedWindow, Calendar: "day", Timezone: zone})
}

// validateAlone validates a limit that has only the field in question, so that an error belongs to that field.
func validateAlone(limit jatah.Limit) error {
	limit.Name = cmp.Or(limit.Name, "placeholder")
	limit.Rate = jatah.PerDay(0) // a rate of 0 suits every calendar
	return limit.Validate()
}

// checkAlgorithm checks only the name. The algorithm's other fields may follow later.
func checkAlgorithm(name string) error {
	known := bucket.Algorithms()
	if slices.Contains(known, name) {
		return nil
	}
	if near := words.Nearest(name, known); near != "" {
		return fmt.Errorf("%q is not an algorithm: did you mean %q?", words.Shorten(name), near)
	}
	return fmt.Errorf("%q is not an algorithm; there are %s", words.Shorten(name), strings.Join(known, ", "))
}
