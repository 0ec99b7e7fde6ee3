package httpapi

import (
	"fmt"

	"github.com/jatah-io/jatah/internal/frontend/auth"
)

// Role is a set of permissions. Combine roles with |.
type Role uint8

const (
	// RoleTake allows the calls that spend or return tokens and permits, and forward auth.
	RoleTake = Role(auth.RoleTake)
	// RoleRead allows reading limits, keys, metrics and the state of the cluster.
	RoleRead = Role(auth.RoleRead)
	// RoleAdmin includes the other roles. It may also change limits, forget members, reset keys and take profiles.
	RoleAdmin = Role(auth.RoleAdmin)
)

// String names the roles, with commas between them.
func (r Role) String() string { return auth.Role(r).String() }

// Token describes one caller, like an entry of the server's tokens_file.
type Token struct {
	// Name identifies the caller in logs.
	Name string
	// Secret is the bearer token that the caller sends. It has 24 to 256 characters and must be random, such as the
	// output of "openssl rand -hex 32".
	Secret string
	Roles  Role
	// Limits restricts the token to these limits. A name that ends in * is a prefix. Empty means all limits. Only a
	// token with RoleTake alone may have Limits, because the calls of the other roles span all limits.
	Limits []string
}

// Tokens is an immutable set of tokens, safe for concurrent use. Make it with [NewTokens].
type Tokens auth.Tokens

// NewTokens makes a set of 1 to 256 tokens, and keeps only the digests of their secrets. Each needs a unique name, a
// unique secret and a role. Errors match [jatah.ErrConfig], and never contain a secret.
func NewTokens(all ...Token) (*Tokens, error) {
	hashed := make([]auth.Token, len(all))
	for i, t := range all {
		digest, err := auth.DigestToken(t.Secret)
		if err != nil {
			return nil, fmt.Errorf("httpapi: secret of token %q: %w", t.Name, err)
		}
		hashed[i] = auth.Token{Name: t.Name, Roles: auth.Role(t.Roles), Limits: t.Limits, Digest: digest}
	}
	set, err := auth.NewTokens(hashed...)
	if err != nil {
		return nil, fmt.Errorf("httpapi: tokens: %w", err)
	}
	return (*Tokens)(set), nil
}

func (t *Tokens) set() *auth.Tokens { return (*auth.Tokens)(t) }
