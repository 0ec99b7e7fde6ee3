package middleware

import (
	"errors"
	"fmt"
	"slices"
)

// Behind a proxy that the node has not been told of, all visitors have the proxy's address. Trusting its header would
// let clients forge an address, and failing every request would take down a site whose probes stay green. So a cluster
// across hosts, which almost always has a load balancer, does not start. Any other node counts the visitors together,
// and answers with an error where that count would deny one of them.

// proxyAdvice ends the errors that ask for the proxies.
const proxyAdvice = `Set jatah.Config.TrustedProxies, which jatah.ConfigFromEnv reads from a variable:
	JATAH_TRUSTED_PROXIES=10.0.1.0/24  the addresses of your load balancers
	JATAH_TRUSTED_PROXIES=loopback     a proxy on the same host
	JATAH_TRUSTED_PROXIES=1            the number of proxies, if you do not know their addresses
	JATAH_TRUSTED_PROXIES=none         clients connect directly
See https://github.com/jatah-io/jatah/blob/main/docs/how-to/proxies.md#cloud-load-balancers`

// errProxiesUnknown must be complete by itself, because Limit panics with it.
var errProxiesUnknown = errors.New(`this node's cluster spans several hosts, so a load balancer probably hides that ` +
	`address, and all clients would be counted as one. ` + proxyAdvice)

// errHiddenClient is the Verdict.Err of a visitor whom the count of all visitors would deny.
var errHiddenClient = fmt.Errorf("%w: %s", ErrConfig, hiddenClients)

const hiddenClients = "requests come through a proxy that is not trusted, so all visitors share one limit: " +
	"set JATAH_TRUSTED_PROXIES (jatah.Config.TrustedProxies) to the addresses or the number of the proxies"

// checkProxies rejects the rules that need the client's address, if that is probably hidden.
func (rs *RuleSet) checkProxies() error {
	if !rs.client.Unknown {
		return nil
	}
	for _, r := range rs.rules {
		switch {
		case slices.ContainsFunc(r.needs, term.usesAddress):
			return fmt.Errorf("%w: rule %q uses the client's address, but %w", ErrConfig, r.Name, errProxiesUnknown)
		case rs.fallsBackToAddress(r):
			return fmt.Errorf("%w: rule %q counts a request without its key by the client's address, but %w",
				ErrConfig, r.Name, errProxiesUnknown)
		}
	}
	return nil
}

// fallsBackToAddress reports whether a client can omit a header, cookie or parameter of r's keys, and then meet no
// other rule.
func (rs *RuleSet) fallsBackToAddress(r *rule) bool {
	conditions, keys := r.needs[:len(r.when)], r.needs[len(r.when):]
	return slices.ContainsFunc(keys, func(key term) bool {
		isOptional := key.kind == hasCookie || key.kind == hasQuery || key.kind == hasHeader && key.values[0] != "Host"
		if !isOptional || (&rule{needs: conditions}).requires(key) {
			return false
		}
		lacking := &rule{Rule: r.Rule, needs: append(slices.Clone(conditions), term{kind: isNot, terms: []term{key}})}
		return len(rs.earlier.covering(lacking)) == 0
	})
}

// checkHiddenClient logs the first request that is counted by the address of a proxy. If only such counts have denied
// the request, it turns the denial into an error, because the visitor may not have sent anything before.
func (v *Verdict) checkHiddenClient() {
	rs, q := v.set, v.work.matcher
	nothingToDo := v.OK && rs.loggedHiddenClient.Load()
	if nothingToDo || v.rule.DryRun || !q.resolved || !rs.client.HidesClient(q.client, q.Header) {
		return
	}
	// A denial without takes is that of the bound on preflights, which counts by address too.
	counted, deniedOtherwise := !v.OK && len(v.Takes) == 0, false
	for i := range v.Takes {
		t := &v.Takes[i]
		byAddress := t.keyless || v.rule.Limits[i].countsByAddress()
		counted = counted || byAddress
		deniedOtherwise = deniedOtherwise || t.denied && !byAddress
	}
	if !counted {
		return
	}
	if !rs.loggedHiddenClient.Swap(true) {
		rs.log.Error(hiddenClients+"; until then, their denials get 500", "rule", v.Rule, "peer", rs.client.Key(q.client))
	}
	if v.OK || deniedOtherwise || v.Blocked || v.Err != nil || v.Unavailable() {
		return
	}
	v.Err, v.Violated, v.RetryAfter = errHiddenClient, v.Violated[:0], 0
	for i := range v.Takes {
		if t := &v.Takes[i]; t.denied {
			t.Decision.Err = v.Err // so that no header describes the shared count
		}
	}
}
