package client

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/keys"
)

// Hashed returns a Key whose parts are the SHA-256 digests of those of k, in hexadecimal, as in the embedded
// middleware. Hash every credential, because keys appear in the dashboard, the HTTP API, logs and state files. An empty
// part stays empty, so that a missing credential is still a missing key.
func (k Key) Hashed() Key {
	hashed := make(Key, len(k))
	for i, part := range k {
		if part != "" {
			hashed[i] = keys.Digest(part)
		}
	}
	return hashed
}

// minCredential is the length of the shortest credential. A shorter value is an ID, and may equal another by chance.
const minCredential = 8

// credentialHeaders always hold a credential. A field whose name only suggests one, such as X-Token-Subject or
// pageToken, may repeat the account's ID, and that must not fail the request.
var credentialHeaders = []string{"Authorization", "X-Api-Key"}

// checkCredentials rejects a key with a part that the request has as a credential. Hashing it silently would lose its
// usage, and make the blocks that name it miss.
func checkCredentials(key Key, r *http.Request) error {
	for _, name := range credentialHeaders {
		line := r.Header.Get(name)
		token := line[strings.LastIndexByte(line, ' ')+1:] // as in "Bearer TOKEN"
		if slices.ContainsFunc(key, func(part string) bool {
			return len(part) >= minCredential && (part == line || part == token)
		}) {
			return fmt.Errorf("%w: the key is the request's %s, which is a credential, and keys appear in the "+
				"dashboard, the HTTP API, logs and state files: return key.Hashed(), or set "+
				"MiddlewareConfig.PlainKey if operators may see it", ErrInvalid, name)
		}
	}
	return nil
}
