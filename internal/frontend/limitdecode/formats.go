package limitdecode

import (
	"cmp"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

func checkName(name string) error { return validateAlone(spec.Spec{Name: name}) }

func checkCalendar(unit string) error {
	return validateAlone(spec.Spec{Algorithm: spec.FixedWindow, Calendar: model.Calendar(unit)})
}

func checkTimezone(zone string) error {
	return validateAlone(spec.Spec{Algorithm: spec.FixedWindow, Calendar: "day", Timezone: zone})
}

// validateAlone validates a limit that has only the field in question, so that an error belongs to that field.
func validateAlone(limit spec.Spec) error {
	limit.Name = cmp.Or(limit.Name, "placeholder")
	limit.Rate = bucket.Per(0, 24*time.Hour) // a rate of 0 suits every calendar
	return limit.Validate()
}
