package userinput

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// ParseBool reads true or false, in the spellings of YAML.
func ParseBool(s string) (bool, error) {
	switch s {
	case "true", "True", "TRUE":
		return true, nil
	case "false", "False", "FALSE":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither true nor false", s)
}

// WithExponent matches numbers such as 1e6. Helm writes every number from a million up in this way.
var WithExponent = regexp.MustCompile(`^\d{1,20}(\.\d{1,20})?[eE]\+?\d{1,2}$`)

// WithZeroFraction matches numbers such as 1500.0, which Python and databases write. It leaves out those such as
// 20.000, because many countries write twenty thousand in that way.
var WithZeroFraction = regexp.MustCompile(`^-?(\d{1,20}\.(00?|0{4,20})|\d{4,20}\.000)$`)

// ParseWhole reads a whole number, such as 20, 20.0 or 1e6. It rejects one that is smaller than least.
func ParseWhole(s string, least int64) (int64, error) {
	digits := s
	if WithExponent.MatchString(s) || WithZeroFraction.MatchString(s) {
		exact, _ := new(big.Rat).SetString(s) // the pattern has checked it
		digits = exact.RatString()
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("%s is too large", s)
	case err != nil:
		return 0, fmt.Errorf("%q is not a whole number: write digits only, such as 20", s)
	case n < least:
		return 0, fmt.Errorf("%d is too small: write %d or more, or leave it out for the default", n, least)
	}
	return n, nil
}

// Shorten truncates a long text for a message.
func Shorten(s string) string { return Truncate(s, 40) }

// Truncate cuts a text of more than most bytes to that length, and appends "...".
func Truncate(s string, most int) string {
	if len(s) > most {
		return strings.ToValidUTF8(s[:most], "") + "..."
	}
	return s
}

// Quote is like [Truncate], but quotes the text as Go does. The dots follow the quotes.
func Quote(s string, most int) string {
	if len(s) > most {
		return strconv.Quote(s[:most]) + "..."
	}
	return strconv.Quote(s)
}
