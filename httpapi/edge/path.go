package edge

import (
	"fmt"
	"net/url"
	"path"
	"strings"
)

// way is one interpretation of a path. 0 is the cleaned path.
type way uint8

const (
	asSent  way = 1 << iota // ".." is a normal element, as in routers that do not clean paths
	encoded                 // %2F is part of an element, as in http.ServeMux, and not a slash
)

// ways returns the interpretations that change this path.
func (q *Request) ways() (all way) {
	if strings.Contains(q.Path, "/../") || strings.HasSuffix(q.Path, "/..") {
		all |= asSent
	}
	if q.rawPath != "" && (strings.Contains(q.rawPath, "%2F") || strings.Contains(q.rawPath, "%2f")) {
		all |= encoded
	}
	return all
}

// path returns the path in the current interpretation.
func (q *Request) path() string {
	p := q.Path
	if q.way&encoded != 0 {
		// Escape the slash twice, so that it survives unescaping.
		twice := strings.NewReplacer("%2F", "%252F", "%2f", "%252F").Replace(q.rawPath)
		if s, err := url.PathUnescape(twice); err == nil {
			p = s
		}
	}
	if q.way&asSent == 0 {
		return cleaned(p)
	}
	var b strings.Builder
	for element := range strings.SplitSeq(p, "/") {
		if element != "" && element != "." {
			b.WriteString("/" + element)
		}
	}
	return b.String()
}

// dearest returns the path's highest cost over all interpretations, with and without a trailing slash.
func (q *Request) dearest(cost func(path string) int64) (most int64) {
	all := q.ways()
	for w := way(0); w <= all; w++ {
		if w&^all != 0 {
			continue
		}
		q.way = w
		p := q.path()
		most = max(most, cost(p))
		if short := strings.TrimSuffix(p, "/"); short != p && short != "" {
			most = max(most, cost(short))
		}
	}
	q.way = 0
	return most
}

// match finds the request's rule. If the rule depends on how the path is interpreted, a client could choose its rule.
// Such a request is refused, unless none of those rules limits.
func (v *Verdict) match(rules []*rule) {
	first := v.find(rules)
	all, strictest, differ := v.request.ways(), first, false
	for w := way(1); w <= all; w++ {
		if w&^all != 0 {
			continue
		}
		v.request.way = w
		r := v.find(rules)
		differ = differ || r != first
		if r.strictness() > strictest.strictness() {
			strictest = r
		}
	}
	v.request.way = 0
	if differ && strictest.strictness() > 0 {
		v.Takes = v.inline[:0]
		for _, u := range strictest.Uses { // nothing is taken
			v.Takes = append(v.Takes, Taken{Name: u.Limit})
		}
		v.rule, v.Rule = strictest, strictest.Name
		v.Err = fmt.Errorf("%w: its path has an element .. or an encoded slash, so it is unclear which limit applies",
			ErrRequest)
		return
	}
	if all != 0 {
		first = v.find(rules) // rebuilds the keys
	}
	if v.rule = first; first == nil {
		v.Takes = nil
		return
	}
	v.Rule = first.Name
	if q := v.request; q.Account != "" && q.located && !q.named {
		v.edge.warnAddress(first)
	}
}

// strictness ranks a rule: 0 for none or exempt, 1 for dry run, 2 for enforcing.
func (r *rule) strictness() int {
	switch {
	case r == nil || len(r.Uses) == 0:
		return 0
	case r.DryRun:
		return 1
	}
	return 2
}

// cleaned removes empty, "." and ".." elements. The result ends in a slash if the path ends in one of them.
func cleaned(p string) string {
	if p == "" {
		return "/"
	}
	if !strings.Contains(p, "//") && !strings.Contains(p, "/.") {
		return p
	}
	c := path.Clean("/" + p)
	if c != "/" && (strings.HasSuffix(p, "/") || strings.HasSuffix(p, "/.") || strings.HasSuffix(p, "/..")) {
		c += "/"
	}
	return c
}
