package advise

import (
	"fmt"
	"slices"
	"time"
)

// Below these, a 99th percentile or a busy hour may be missing from the log.
const (
	enoughUsers = 100
	enoughTime  = time.Hour
)

func (a *analysis) warnings(in *intake) []string {
	all := []string{in.proxyWarning(), in.keylessWarning(), a.sharedWarning(), a.sizeWarning(), a.idleWarning(),
		a.coarseWarning(in), a.outlierWarning()}
	return slices.DeleteFunc(all, func(warning string) bool { return warning == "" })
}

func (in *intake) proxyWarning() string {
	var sign string
	switch {
	case 2*in.forwarded > in.byAddress:
		sign = "X-Forwarded-For names another client in most requests"
	case 2*in.cdn > in.byAddress:
		sign = "most requests come from the networks of a CDN"
	case 2*in.private > in.byAddress && len(in.privateAddresses) <= fewProxies:
		sign = fmt.Sprintf("most requests come from a few private addresses, such as %s",
			in.privateAddresses[0].WithZone(""))
	default:
		return ""
	}
	return "The addresses seem to be a proxy's: " + sign + ". Log the client's address, and set trusted_proxies."
}

func (in *intake) keylessWarning() string {
	if in.keyless < in.requests {
		return ""
	}
	return fmt.Sprintf("No request has a value for --key %s, so all count by address. Check the log's format.",
		printable(in.Key))
}

func (a *analysis) sharedWarning() string {
	for _, t := range a.trials {
		if len(t.shared) > 0 {
			u := t.shared[0]
			return fmt.Sprintf("%s denies %s, which has %s behind it, like an office. "+
				"Try --key account, or give this key an override.", t.Limit, u.Key, accountsText(u.Accounts))
		}
	}
	return ""
}

func (a *analysis) sizeWarning() string {
	length := a.To.Sub(a.From)
	if a.Users >= enoughUsers && length >= enoughTime {
		return ""
	}
	return fmt.Sprintf("This is little data: %s in %s. A whole busy day gives better advice.",
		count(a.Users, "user"), durationText(length))
}

// idleWarning covers a site whose real users are so few among its visitors that they look like outliers.
func (a *analysis) idleWarning() string {
	if a.Rates.P95 > 2 || a.trials[0].ordinary == 0 {
		return ""
	}
	return "Nearly all users send only a request or two, like scanners, and pull the proposal down. " +
		"Look at who is denied, and try --path or --key account."
}

// outlierWarning covers a site whose customers are programs, which look like robots.
func (a *analysis) outlierWarning() string {
	proposal := a.trials[0]
	denied := proposal.Users - proposal.NormalUsers
	switch {
	case a.noneNormal:
		return "Every user stands out, so the proposal rests on the outliers."
	case 10*denied > a.Users:
		return fmt.Sprintf("The proposal denies %d of %d users as outliers. "+
			"If they are your customers, it is too low: try a higher --limit.", denied, a.Users)
	}
	return ""
}

// coarseWarning names a limit for which it matters when within a second the requests came. That is so if one second
// refills a tenth of the burst or more, and at least two tokens.
func (a *analysis) coarseWarning(in *intake) string {
	if 2*in.coarse <= in.requests {
		return ""
	}
	for _, t := range a.trials {
		for _, rate := range t.rule.Spec().Rates {
			perSecond := float64(rate.Count) / rate.Per.Seconds()
			if t.Requests > 0 && perSecond >= max(float64(t.Burst)/10, 2) {
				return fmt.Sprintf("The log has whole seconds, so the requests of a second seem to come at once. "+
					"%s may deny fewer than shown. Log milliseconds to be sure.", t.Limit)
			}
		}
	}
	return ""
}
