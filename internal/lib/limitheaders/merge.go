package limitheaders

import (
	"iter"
	"math"
	"net/http"
	"strconv"
	"strings"
)

// Merge adds the fields to a response that an outer limiter may have filled. It appends to the lists RateLimit and
// RateLimit-Policy. For equal names, and in the single-value fields, the limit with less left wins. It replaces
// Retry-After, because only the last limiter denies.
//
// A legacy policy has no names to merge by, so it comes from the limiter that supplies RateLimit-Limit. A policy that
// does not describe that header is the application's own, and stays.
func (v *Values) Merge(head http.Header, o Options) {
	hasLists := head[Names[RateLimit]] != nil || head[Names[Policy]] != nil
	hasRemaining := head[XNames[Remaining-Limit]] != nil || head[LegacyNames[Remaining-Limit]] != nil
	if !hasLists && !hasRemaining {
		v.Put(head, o)
		return
	}
	rest := *v
	rest[RateLimit], rest[Policy] = "", ""
	other := o
	if !o.OmitXRateLimit {
		other.OmitXRateLimit = !rest.clearIfTighter(head, &XNames)
	}
	outerLimit := head.Get(LegacyNames[0])
	if o.Legacy {
		other.Legacy = rest.clearIfTighter(head, &LegacyNames)
	}
	rest.Put(head, other)
	if hasNames := v[RateLimit] != "" || quoted(v[Policy]) != ""; hasNames {
		mergeLists(head, v[RateLimit], v[Policy])
	} else if other.Legacy {
		v.replaceLegacyPolicy(head, outerLimit)
	}
}

// replaceLegacyPolicy sets our legacy policy, after our RateLimit-Limit has replaced outerLimit.
func (v *Values) replaceLegacyPolicy(head http.Header, outerLimit string) {
	theirs, shown := strings.Join(head[Names[Policy]], ","), legacyMember(v[Policy], v[Limit])
	describesUs := shown != "" && legacyMember(theirs, v[Limit]) == shown
	if quoted(theirs) == "" && legacyMember(theirs, outerLimit) != "" && !describesUs {
		delete(head, Names[Policy])
	}
	if head[Names[Policy]] == nil && v[Policy] != "" {
		head.Set(Names[Policy], v[Policy])
	}
}

// clearIfTighter deletes the named fields if v is tighter than they say. It reports whether it has done so.
func (v *Values) clearIfTighter(head http.Header, names *[Num - Limit]string) bool {
	if !v.tighter(head.Get(names[Remaining-Limit]), head.Get(names[Reset-Limit])) {
		return false
	}
	for _, name := range names {
		delete(head, name)
	}
	return true
}

// mergeLists appends to the lists RateLimit and RateLimit-Policy. Of two members with the same name, the one with less
// left stays, together with its policy. Either value may be empty.
func mergeLists(head http.Header, rateLimit, policy string) {
	replaced := map[string]bool{}
	mergeList(head, "Ratelimit", rateLimit, func(name, ours, theirs string) bool {
		replaced[name] = lessRemaining(ours, theirs)
		return replaced[name]
	})
	mergeList(head, "Ratelimit-Policy", policy, func(name, _, _ string) bool { return replaced[name] })
}

// tighter reports whether v should supply the headers that have one value: it has less remaining than the outer
// limiter's headers say, or the same and either denies or has the later reset.
func (v *Values) tighter(outerRemaining, outerReset string) bool {
	if outerRemaining == "" {
		return true
	}
	if ours, theirs := number(v[Remaining]), number(outerRemaining); ours != theirs {
		return ours < theirs
	}
	waitsLonger := v[Reset] != "" && (outerReset == "" || number(v[Reset]) > number(outerReset))
	return v[RetryAfter] != "" || waitsLonger
}

// mergeList appends our members to a list. better decides between two members with the same name.
func mergeList(head http.Header, field, list string, better func(name, ours, theirs string) bool) {
	if list == "" {
		return
	}
	lines := head[field]
	var fresh []string
	for name, ours := range members(list) {
		theirs, ok := find(lines, name)
		if ok && !better(name, ours, theirs) {
			continue
		}
		if ok {
			lines = without(lines, name)
		}
		fresh = append(fresh, ours)
	}
	if len(fresh) > 0 {
		lines = append(lines[:len(lines):len(lines)], strings.Join(fresh, ", ")) // copies shared lines
	}
	head[field] = lines
}

func find(lines []string, name string) (member string, ok bool) {
	for _, line := range lines {
		for n, m := range members(line) {
			if n == name {
				return m, true
			}
		}
	}
	return "", false
}

func without(lines []string, name string) []string {
	var left []string
	for _, line := range lines {
		var kept []string
		for n, m := range members(line) {
			if n != name {
				kept = append(kept, m)
			}
		}
		if len(kept) > 0 {
			left = append(left, strings.Join(kept, ", "))
		}
	}
	return left
}

// lessRemaining reports whether our member has fewer units left, or as many and a longer wait. Another limiter may
// follow draft 12, which renames r to a, and t to w.
func lessRemaining(ours, theirs string) bool {
	r, than := param(ours, ";r="), min(param(theirs, ";r="), param(theirs, ";a="))
	if r != than {
		return r < than
	}
	return param(ours, ";t=") > min(param(theirs, ";t="), param(theirs, ";w="))
}

// param returns a member's parameter, or math.MaxInt64 if it is missing.
func param(member, key string) int64 {
	_, params, ok := strings.Cut(member[len(quoted(member)):], key)
	if !ok {
		return math.MaxInt64
	}
	if i := strings.IndexAny(params, "; \t"); i >= 0 {
		params = params[:i]
	}
	return number(params)
}

func number(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return n
}

// members yields each member of a list with its quoted name. The name is "" if the member does not start with a string.
func members(line string) iter.Seq2[string, string] {
	return func(yield func(name, member string) bool) {
		for line != "" {
			line = strings.TrimLeft(line, ", \t")
			name := quoted(line)
			end := len(name)
			for end < len(line) && line[end] != ',' {
				end += max(1, len(quoted(line[end:])))
			}
			if m := strings.TrimRight(line[:end], " \t"); m != "" && !yield(name, m) {
				return
			}
			line = line[end:]
		}
	}
}

// quoted returns the quoted string at the start of s, with its quotes, or "". An unclosed string runs to the end of s.
func quoted(s string) string {
	if s == "" || s[0] != '"' {
		return ""
	}
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++
		case '"':
			return s[:i+1]
		}
	}
	return s
}
