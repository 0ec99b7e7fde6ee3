package httpapi

import (
	"errors"
	"net/url"
	"strconv"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/errtext"
)

// This file reads the amounts that a request brings for a named limit: see jatah.Limiter.With.

// amountFields are the fields of the amounts, in a body and in a query.
var amountFields = []string{"rate", "rates", "burst", "max", "billing_day"}

// maxRates is the most rates that the node accepts in a request. The scanner reads no more.
const maxRates = 8

// amount reads the value of one of amountFields.
func (s *scanner) amount(to *spec.Plan, field string) {
	const mustRates = `rates must be an array of 1 to 8 strings, such as ["10/s","1000/h"].`
	switch field {
	case "rate":
		text := s.text(field, `rate must be a string, such as "100/min".`)
		s.fail(setAmount(to, field, string(text)))
	case "rates":
		if !s.accept('[') || s.peek() == ']' {
			s.fail(badField(field, mustRates))
		}
		for more := s.bad == nil; more; more = s.more(']') {
			text := s.text(field, mustRates)
			s.fail(setAmount(to, field, string(text)))
			if len(to.Rates) > maxRates {
				s.fail(badField(field, mustRates))
			}
		}
	default:
		text := s.number(field, "burst, max and billing_day must be whole numbers, written without quotes.")
		s.fail(setAmount(to, field, string(text)))
	}
}

// setAmount parses the value of one of amountFields. For "rates" it adds one rate.
func setAmount(to *spec.Plan, field, text string) *problem {
	if field == "rate" || field == "rates" {
		rate, err := jatah.ParseRate(text)
		switch {
		case err != nil:
			return badField(field, "%s is not valid: %s.", field, errtext.Plain(err))
		case field == "rate":
			to.Rate = rate
		default:
			to.Rates = append(to.Rates, rate)
		}
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	isDayOfMonth := n >= 1 && n <= 31
	switch {
	case field == "billing_day" && !isDayOfMonth:
		return badField(field, "billing_day must be a day of the month, from 1 to 31, not %s.", quote(text))
	case err != nil || n < 1:
		return badField(field, "%s must be a whole number, at least 1, not %s.", field, quote(text))
	case field == "billing_day":
		to.BillingDay = int(n)
	case field == "burst":
		to.Burst = n
	default:
		to.Max = n
	}
	return nil
}

// amountsOfQuery reads the amounts of a query. Only "rates" may be repeated.
func amountsOfQuery(query url.Values) (amounts spec.Plan, p *problem) {
	for _, field := range amountFields {
		if field != "rates" && len(query[field]) > 1 {
			return amounts, badQuery(field, "%s appears twice; send it once.", field)
		}
		for _, text := range query[field] {
			if p := setAmount(&amounts, field, text); p != nil {
				return amounts, badQuery(field, "%s", p.detail)
			}
		}
	}
	return amounts, nil
}

// amountsProblem turns an error of Limiter.With into a problem. It names the first field that was sent.
func amountsProblem(err error, amounts *spec.Plan, bad func(field, format string, args ...any) *problem) *problem {
	if errors.Is(err, jatah.ErrOverflow) {
		return undecided("There is no room for these amounts: %s.", errtext.Plain(err))
	}
	field := "billing_day"
	switch {
	case amounts.Rate != jatah.Rate{}:
		field = "rate"
	case amounts.Rates != nil:
		field = "rates"
	case amounts.Burst != 0:
		field = "burst"
	case amounts.Max != 0:
		field = "max"
	}
	return bad(field, "The request cannot bring these amounts: %s.", errtext.Plain(err))
}
