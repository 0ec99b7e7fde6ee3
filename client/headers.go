package client

import (
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// mergeHeaders adds the rate limit headers of one decision to a response that an outer limiter may have filled, as the
// embedded middleware does. Retry-After is replaced, because only the last limiter denies.
func mergeHeaders(head, ours http.Header) {
	retryAfter := ours.Get("Retry-After")
	if retryAfter != "" {
		head.Set("Retry-After", retryAfter)
	}
	mergeLists(head, ours)
	for _, prefix := range []string{"X-Ratelimit-", "Ratelimit-"} {
		if ours.Get(prefix+"Limit") == "" {
			continue
		}
		if outer := head.Get(prefix + "Remaining"); outer != "" {
			left, outerLeft := number(ours.Get(prefix+"Remaining")), number(outer)
			tighter := left < outerLeft || left == outerLeft && retryAfter != ""
			if !tighter {
				continue
			}
		}
		for _, name := range []string{prefix + "Limit", prefix + "Remaining", prefix + "Reset"} {
			head.Del(name)
			if value := ours.Get(name); value != "" {
				head.Set(name, value)
			}
		}
	}
}

// mergeLists appends to RateLimit and RateLimit-Policy. A limit that is applied with two keys is listed once, with the
// key that has less left.
func mergeLists(head, ours http.Header) {
	replaces := false
	for _, field := range []string{"Ratelimit", "Ratelimit-Policy"} {
		value := ours.Get(field)
		if value == "" {
			continue
		}
		if len(head[field]) == 0 {
			head.Set(field, value)
			continue
		}
		list := members(head[field])
		outer := len(list)
		for _, member := range members([]string{value}) {
			i := slices.IndexFunc(list[:outer], func(m string) bool { return nameOf(m) == nameOf(member) })
			if i < 0 {
				list = append(list, member)
				continue
			}
			if field == "Ratelimit" { // the policy follows this choice
				replaces = lessLeft(member, list[i])
			}
			if replaces {
				list[i] = member
			}
		}
		head.Set(field, strings.Join(list, ", "))
	}
}

// members splits the lines of a list at its commas. The name of a limit has none.
func members(lines []string) (list []string) {
	for member := range strings.SplitSeq(strings.Join(lines, ","), ",") {
		list = append(list, strings.TrimSpace(member))
	}
	return list
}

func nameOf(member string) string {
	name, _, _ := strings.Cut(member, ";")
	return name
}

// lessLeft reports whether a member of RateLimit has fewer tokens left than another, or as many and a longer wait.
func lessLeft(member, than string) bool {
	if left, other := param(member, "r"), param(than, "r"); left != other {
		return left < other
	}
	return param(member, "t") > param(than, "t")
}

func param(member, key string) int64 {
	_, rest, _ := strings.Cut(member, ";"+key+"=")
	value, _, _ := strings.Cut(rest, ";")
	return number(value)
}

// number parses a number in a header. One that is missing is larger than all others.
func number(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return n
}
