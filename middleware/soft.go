package middleware

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/textproto"
	"slices"
	"strings"
)

// SoftHeader is the default of Soft.Header.
const SoftHeader = "Jatah-Soft"

// Soft warns the application that a limit is nearly used up. The request still passes. The application can then ask for
// a second factor, or serve from a cache.
type Soft struct {
	// From is the used fraction of a limit at which the warning starts, above 0 and below 1. It includes the current
	// request. Any limit of the rule can trigger the warning, unless the limit is in dry run.
	From float64 `yaml:"from,required" want:"a fraction of the limit, such as 0.8"`
	// Header is set on the response and on the handler's request. Its value names the limits. The middleware removes a
	// client's header of this name. The default is SoftHeader.
	Header string `yaml:"header"`
	// Hook is optional. It is called concurrently, before the handler. It must not keep the verdict.
	Hook func(*Request, *Verdict)
}

// compileSoft validates a rule's Soft and records its header.
func (rs *RuleSet) compileSoft(c *rule) error {
	if c.Soft == nil {
		return nil
	}
	soft := *c.Soft
	c.Soft = &soft
	isFraction := soft.From > 0 && soft.From < 1 // false for NaN too
	if !isFraction {
		return fmt.Errorf("%w: rule %q has a soft threshold of %v: give a number between 0 and 1, such as 0.8",
			ErrConfig, c.Name, soft.From)
	}
	if soft.Header == "" {
		soft.Header = SoftHeader
	}
	if !isHeaderName(soft.Header) {
		return fmt.Errorf(
			"%w: rule %q has a soft threshold with the header %q: give a name of letters, digits and dashes",
			ErrConfig, c.Name, soft.Header)
	}
	soft.Header = textproto.CanonicalMIMEHeaderKey(soft.Header)
	if !slices.Contains(rs.softHeaders, soft.Header) {
		rs.softHeaders = append(rs.softHeaders, soft.Header)
	}
	return nil
}

// isHeaderName reports whether s consists of letters, digits, dashes and underscores.
func isHeaderName(s string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	return s != "" && strings.Trim(s, allowed) == ""
}

// withoutSoft returns the request without forged soft headers. It does not change the caller's request.
func (rs *RuleSet) withoutSoft(r *http.Request) *http.Request {
	for _, name := range rs.softHeaders {
		if _, ok := r.Header[name]; !ok {
			continue
		}
		clean := *r
		clean.Header = maps.Clone(r.Header)
		for _, name := range rs.softHeaders {
			delete(clean.Header, name)
		}
		return &clean
	}
	return r
}

// warnIfNear warns if a limit is nearly used up. A rule in dry run only counts the warning.
func (v *Verdict) warnIfNear(ctx context.Context) {
	soft := v.rule.Soft
	if soft == nil {
		return
	}
	var near []string
	for i := range v.Takes {
		t := &v.Takes[i]
		if t.hasUsed(soft.From) && !slices.Contains(near, t.Name) {
			near = append(near, t.Name)
		}
	}
	if len(near) == 0 {
		return
	}
	v.Soft = true
	v.rule.counts.soft.Add(1)
	if v.rule.DryRun {
		return
	}
	v.near = strings.Join(near, ", ")
	if soft.Hook == nil {
		return
	}
	done := false
	defer func() {
		if !done { // the hook panicked, so the request will not be served
			v.Settle(ctx, Outcome{Failed: true})
		}
	}()
	soft.Hook(v.request, v)
	done = true
}

// hasUsed reports whether the key has used at least that fraction of an enforced limit.
func (t *Taken) hasUsed(fraction float64) bool {
	limit := t.keyLimit()
	if limit.DryRun || !decided(&t.Decision) {
		return false
	}
	capacity := limit.Capacity()
	used := capacity - t.Decision.Remaining
	return capacity > 0 && float64(used) >= fraction*float64(capacity)
}
