package userinput

import "fmt"

// billingDay is the name under which fields, options, parameters and columns have held a billing day.
const billingDay = "billing_day"

// Replacement says what to do instead of using a name that was removed, or returns "" for any other name. Callers ask
// about a name that they do not know, because the nearest known name would be no help for a removed one.
func Replacement(name string) string {
	if name != billingDay {
		return ""
	}
	return "billing days were removed; put the start of the billing period into the key, under an anchored window, " +
		"as docs/how-to/customer-quotas.md shows"
}

// WithReplacement adds the advice of [Replacement] to an error of [encoding/json] about an unknown field. It must
// compare the text, because that package has no type for this error.
func WithReplacement(err error) error {
	if err != nil && err.Error() == fmt.Sprintf("json: unknown field %q", billingDay) {
		return fmt.Errorf("%w: %s", err, Replacement(billingDay))
	}
	return err
}
