package web

import (
	"iter"
	"math"
	"net/http"
	"strconv"
	"strings"
)

// MergeLists appends to the lists RateLimit and RateLimit-Policy. Of two members with the same name, the one with less
// left stays, together with its policy. Either value may be empty.
func MergeLists(head http.Header, rateLimit, policy string) {
	replaced := map[string]bool{}
	mergeList(head, "Ratelimit", rateLimit, func(name, ours, theirs string) bool {
		replaced[name] = lessRemaining(ours, theirs)
		return replaced[name]
	})
	mergeList(head, "Ratelimit-Policy", policy, func(name, _, _ string) bool { return replaced[name] })
}

// Tighter reports whether a limit should supply the headers that have one value: it has less remaining than the outer
// limiter's headers say, or the same and either denies or has the later reset.
func Tighter(remaining, reset string, denies bool, outerRemaining, outerReset string) bool {
	if outerRemaining == "" {
		return true
	}
	if ours, theirs := number(remaining), number(outerRemaining); ours != theirs {
		return ours < theirs
	}
	waitsLonger := reset != "" && (outerReset == "" || number(reset) > number(outerReset))
	return denies || waitsLonger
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

// lessRemaining reports whether our member has fewer units left, or as many and a longer wait.
func lessRemaining(ours, theirs string) bool {
	r, than := param(ours, ";r="), param(theirs, ";r=")
	if r != than {
		return r < than
	}
	return param(ours, ";t=") > param(theirs, ";t=")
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
