// Package auth checks the bearer tokens and roles of callers. The HTTP and Envoy ports share one set of tokens.
package auth

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

const (
	// minLength is the least length of a token, in bytes. 24 characters of base64 hold 18 random bytes.
	minLength = 24
	// maxLength is the greatest length of a token, in bytes.
	maxLength = 256
	// maxTokens bounds the number of tokens, because each request is compared with all of them.
	maxTokens = 256
)

// Role is a set of permissions, as bits. The zero value allows only the calls that need no token.
type Role uint8

// The roles, which package httpapi documents.
const (
	RoleTake Role = 1 << iota
	RoleRead
	RoleAdmin
)

// roleNames[i] is the name of the role with bit i.
var roleNames = []string{"take", "read", "admin"}

// ParseRole returns the role named take, read or admin.
func ParseRole(name string) (Role, bool) {
	if i := slices.Index(roleNames, name); i >= 0 {
		return 1 << i, true
	}
	return 0, false
}

// String names the roles, with commas between them.
func (r Role) String() string {
	var names []string
	for i, name := range roleNames {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// Allows reports whether r includes the needed role.
func (r Role) Allows(need Role) bool { return r&(need|RoleAdmin) != 0 }

// Token describes one caller. The node keeps only the digest of the caller's secret.
type Token struct {
	Name  string // unique; appears in logs
	Roles Role
	// Limits restricts the token to these limits. A name that ends in * is a prefix. Empty means all limits. Only a
	// token with RoleTake alone may have Limits.
	Limits []string
	Digest [sha256.Size]byte // see DigestToken
}

// DigestToken returns the SHA-256 of a token. It returns ErrConfig for a bad length or a character that a header cannot
// carry. A token is random, so it needs no salt.
func DigestToken(token string) (none [sha256.Size]byte, _ error) {
	switch {
	case len(token) < minLength:
		return none, invalid(
			"it has %d characters, but needs %d to be hard to guess (generate one with: openssl rand -hex 32)",
			len(token), minLength)
	case len(token) > maxLength:
		return none, invalid("it has %d characters, but at most %d fit into a header", len(token), maxLength)
	case notInToken.MatchString(token):
		return none, invalid("it has characters other than letters, digits and -._~+/= (generate one with: " +
			"openssl rand -hex 32)")
	}
	return sha256.Sum256([]byte(token)), nil
}

// invalid returns an ErrConfig. It may be logged, so args must not contain a secret.
func invalid(format string, args ...any) error {
	return nodeerr.Explain(jatah.ErrConfig, format, args...)
}

// notInToken matches a character that RFC 6750 does not allow in a bearer token.
var notInToken = regexp.MustCompile(`[^A-Za-z0-9\-._~+/=]`)

// Tokens is an immutable set of tokens, safe for concurrent use. Make it with [NewTokens].
type Tokens struct {
	all     []Token
	digests [][sha256.Size]byte // side by side, as each look-up reads all of them
	scoped  bool                // one of them is for some limits only
}

// NewTokens makes a set of 1 to maxTokens tokens. Each needs a unique name, a unique secret and a role. Errors match
// ErrConfig.
func NewTokens(all ...Token) (*Tokens, error) {
	switch {
	case len(all) == 0:
		return nil, invalid("the list is empty, so every call would be rejected")
	case len(all) > maxTokens:
		return nil, invalid("there are %d, but at most %d are allowed", len(all), maxTokens)
	}
	t := &Tokens{}
	for _, one := range all {
		if err := t.checkNew(one); err != nil {
			return nil, err
		}
		one.Limits = slices.Clone(one.Limits)
		for _, limit := range one.Limits {
			// The original form stays too, so that requests with it need no parsing.
			if name := CanonicalLimit(limit); name != limit {
				one.Limits = append(one.Limits, name)
			}
		}
		t.scoped = t.scoped || len(one.Limits) > 0
		t.all = append(t.all, one)
		t.digests = append(t.digests, one.Digest)
	}
	return t, nil
}

// checkNew returns an error if a token is invalid, or repeats the name or the secret of one in the set.
func (t *Tokens) checkNew(one Token) error {
	switch {
	case one.Name == "":
		return invalid("a token has no name")
	case one.Roles == 0 || one.Roles > RoleTake|RoleRead|RoleAdmin:
		return invalid("%q has no role; give it take, read or admin", one.Name)
	case len(one.Limits) > 0 && one.Roles != RoleTake:
		return invalid("%q is restricted to some limits, so its only role must be take", one.Name)
	case slices.Contains(one.Limits, ""):
		return invalid("%q has a limit without a name", one.Name)
	}
	for _, other := range t.all {
		if other.Name == one.Name {
			return invalid("two tokens are named %q", one.Name)
		}
		if other.Digest == one.Digest {
			return invalid("%q and %q are the same secret; generate a new one", other.Name, one.Name)
		}
	}
	return nil
}

// HasScoped reports whether any token is restricted to some limits.
func (t *Tokens) HasScoped() bool { return t.scoped }

// Len returns the number of tokens.
func (t *Tokens) Len() int { return len(t.all) }

// Find returns the matching token, or nil. It compares all digests, so its timing reveals nothing.
func (t *Tokens) Find(presented string) *Token {
	if len(presented) > maxLength {
		return nil
	}
	var buf [maxLength]byte
	n := copy(buf[:], presented) // a conversion to []byte would allocate
	sum := sha256.Sum256(buf[:n])
	found := 0 // the index plus 1
	for i := range t.digests {
		same := subtle.ConstantTimeCompare(sum[:], t.digests[i][:])
		found = subtle.ConstantTimeSelect(same, i+1, found)
	}
	if found == 0 {
		return nil
	}
	return &t.all[found-1]
}

// Covers reports whether the token is for this limit.
func (t *Token) Covers(limit string) bool {
	if len(t.Limits) == 0 {
		return true
	}
	return slices.ContainsFunc(t.Limits, func(pattern string) bool { return patternCovers(pattern, limit) })
}

func patternCovers(pattern, limit string) bool {
	if pattern == "*" {
		return true
	}
	prefix, isPrefix := strings.CutSuffix(pattern, "*")
	if !isPrefix {
		return limit == pattern
	}
	// A prefix covers no options, because a definition could name any limit as its parent.
	return strings.HasPrefix(limit, prefix) && !strings.Contains(limit, "=")
}

// CanonicalLimit returns the normalized form of a definition, as responses show it. Any other text stays as it is.
func CanonicalLimit(limit string) string {
	if userinput.MeantAsDefinition(limit) {
		if l, err := spec.Parse(limit); err == nil {
			return l.Name
		}
	}
	return limit
}

// AuthorizeTake returns the name of a token that has the role take. covers says whether the token is for a limit, and
// is nil if the token is for all limits. The Envoy port checks tokens with it. The name is empty for an unknown token.
// The error says what is wrong, and does not contain the token.
func (t *Tokens) AuthorizeTake(presented string) (name string, covers func(limit string) bool, err error) {
	switch token := t.Find(presented); {
	case token == nil:
		return "", nil, errors.New("unknown token: send one from this node's tokens_file")
	case !token.Roles.Allows(RoleTake):
		return token.Name, nil, fmt.Errorf("the token %q lacks the role take", token.Name)
	case len(token.Limits) > 0:
		return token.Name, token.Covers, nil
	default:
		return token.Name, nil, nil
	}
}
