package command

// globSteps bounds the steps of a match, for each byte of the key. Only a pattern that is made to be slow needs more.
const globSteps = 64

// matchGlob matches a key against a pattern of KEYS: * ? [a-c] [^a] and \ before a special character.
// decided is false if the match would take too many steps.
//
// After a mismatch only the last star takes one more byte. An earlier star could not do better, so no recursion is
// needed.
func matchGlob(pattern, key string) (matches, decided bool) {
	if key == "" { // as in Redis
		return pattern == "" || pattern == "*", true
	}
	steps := globSteps * (len(key) + 1)
	p, k := 0, 0
	afterStar, starEnd := -1, 0 // in pattern and in key
	for ; steps > 0; steps-- {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			p++
			afterStar, starEnd = p, k
			continue
		case k == len(key):
			return p == len(pattern), true
		case p < len(pattern):
			same, size := matchByte(pattern[p:], key[k])
			steps -= size / 4
			if same {
				p += size
				k++
				continue
			}
		}
		if afterStar < 0 {
			return false, true
		}
		starEnd++
		p, k = afterStar, starEnd
	}
	return false, false
}

// matchByte matches one byte against the start of a pattern. size is how much of the pattern it has read.
func matchByte(pattern string, b byte) (matches bool, size int) {
	switch {
	case pattern[0] == '?':
		return true, 1
	case pattern[0] == '[':
		return matchClass(pattern, b)
	case pattern[0] == '\\' && len(pattern) > 1:
		return pattern[1] == b, 2
	}
	return pattern[0] == b, 1
}

// matchClass is matchByte for a pattern that begins with [. A class without ] ends with the pattern.
func matchClass(pattern string, b byte) (matches bool, size int) {
	rest := pattern[1:]
	negated := rest != "" && rest[0] == '^'
	if negated {
		rest = rest[1:]
	}
	for rest != "" && rest[0] != ']' {
		low, high, n := rest[0], rest[0], 1
		switch {
		case rest[0] == '\\' && len(rest) > 1:
			low, high, n = rest[1], rest[1], 2
		case len(rest) > 2 && rest[1] == '-':
			low, high, n = min(rest[0], rest[2]), max(rest[0], rest[2]), 3
		}
		if low <= b && b <= high {
			matches = true
		}
		rest = rest[n:]
	}
	return matches != negated, min(len(pattern), len(pattern)-len(rest)+1)
}
