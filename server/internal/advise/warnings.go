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
	all := []string{in.proxyWarning(), a.keyWarning(in), a.sharedWarning(), a.sizeWarning(), a.idleWarning(),
		a.coarseWarning(in), a.outlierWarning()}
	return slices.DeleteFunc(all, func(warning string) bool { return warning == "" })
}

func (in *intake) proxyWarning() string {
	howToTrust := "add its network to"
	if in.resolver.ByNumber() {
		howToTrust = "raise the number in"
	}
	advice := "The log seems to come from behind a load balancer or CDN: %s. " +
		"If %s is such a proxy, " + howToTrust + " --trusted-proxies%s."
	logHeader := ", and log the header " + in.header
	mostAreUnresolved := 2*(in.trusted.count-in.resolved) > in.byAddress
	switch {
	case mostAreUnresolved && in.resolver.ByNumber():
		return "Most requests have fewer addresses in " + in.header + " than the number in --trusted-proxies, " +
			"so they count by the proxy's address. Check that number, --client-header and the log's format."
	case in.forwarded.isMajority(in.byAddress):
		return fmt.Sprintf(advice, in.header+" names another client in most requests", in.forwarded.example, "")
	case mostAreUnresolved:
		return "Most requests come from trusted proxies without an address in " + in.header +
			", so they count by the proxy's address. Check --client-header and the log's format."
	case in.cdn.isMajority(in.byAddress):
		return fmt.Sprintf(advice, "most requests come from the networks of a CDN", in.cdn.example, logHeader)
	case in.private.isMajority(in.byAddress) && len(in.privateAddresses) <= fewProxies:
		return fmt.Sprintf(advice, "most requests come from a few private addresses", in.private.example, logHeader)
	case in.resolver.TrustsAny() && in.byAddress > 0 && in.resolved == 0:
		return "--trusted-proxies has no effect: no request comes from these proxies with " + in.header + "."
	}
	return ""
}

func (a *analysis) keyWarning(in *intake) string {
	key := printable(in.Key)
	switch {
	case in.keyless == in.requests:
		return fmt.Sprintf("No request has a value for --key %s, so all count by address. Check the log's format.", key)
	case 2*in.addressKeys > in.keyed.count:
		return fmt.Sprintf("--key %s holds addresses such as %.80q, and counts them as plain text. "+
			"To identify clients as the limiter does, use --trusted-proxies and --client-header instead.",
			key, in.keyed.example)
	case a.Users == 1 && in.keyed.count > 1:
		return fmt.Sprintf("--key %s is %.80q in every request. Check that it is the right field.",
			key, in.keyed.example)
	}
	return ""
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
