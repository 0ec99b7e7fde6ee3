package client

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/jatah-io/jatah/internal/web"
)

// Hashed returns a Key whose parts are the SHA-256 digests of those of k, in hexadecimal, as in the embedded
// middleware. Hash every credential, because keys appear in the dashboard, the HTTP API, logs and state files. An empty
// part stays empty, so that a missing credential is still a missing key.
func (k Key) Hashed() Key {
	hashed := make(Key, len(k))
	for i, part := range k {
		if part != "" {
			sum := sha256.Sum256([]byte(part))
			hashed[i] = hex.EncodeToString(sum[:])
		}
	}
	return hashed
}

// minCredential is the length of the shortest credential. A shorter value is an ID, and may equal another by chance.
const minCredential = 8

// checkCredentials rejects a key with a part that the request has as a credential. Hashing it silently would lose its
// usage, and make the blocks that name it miss.
func checkCredentials(key Key, r *http.Request) error {
	for _, part := range key {
		if len(part) < minCredential {
			continue
		}
		if name := cmp.Or(credentialHeader(r.Header, part), credentialParameter(r.URL.RawQuery, part)); name != "" {
			return fmt.Errorf("%w: the key is the request's %.80q, which seems to be a credential, and keys appear in "+
				"the dashboard, the HTTP API, logs and state files: return key.Hashed(), or set "+
				"MiddlewareConfig.PlainKey if operators may see it", ErrInvalid, name)
		}
	}
	return nil
}

// The functions below run for each request, so they avoid the parsers of net/http and net/url, which allocate.

// credentialHeader returns the name of a header or cookie that has a value as a credential, or "".
func credentialHeader(head http.Header, value string) string {
	for name, lines := range head {
		for _, line := range lines {
			if name == "Cookie" && line != value {
				if cookie := credentialCookie(line, value); cookie != "" {
					return cookie
				}
				continue
			}
			scheme, hasValue := strings.CutSuffix(line, value) // as in "Bearer TOKEN"
			if hasValue && (scheme == "" || strings.HasSuffix(scheme, " ")) && web.NamesCredential(name) {
				return name
			}
		}
	}
	return ""
}

// credentialCookie returns the name of a cookie in a header's line that has a value as a credential, or "". The
// embedded middleware suspects every cookie. But here the key may come from elsewhere, and only equal a cookie that
// holds the user's ID.
func credentialCookie(line, value string) string {
	if !strings.Contains(line, value) {
		return ""
	}
	for cookie := range strings.SplitSeq(line, ";") {
		name, text, _ := strings.Cut(strings.TrimSpace(cookie), "=")
		if strings.Trim(text, `"`) == value && namesCredential(name) {
			return name
		}
	}
	return ""
}

// credentialParameter returns the name of a parameter in a query that has a value as a credential, or "".
func credentialParameter(query, value string) string {
	for parameter := range strings.SplitSeq(query, "&") {
		if name, escaped, _ := strings.Cut(parameter, "="); unescapesTo(escaped, value) && namesCredential(name) {
			return name
		}
	}
	return ""
}

// unescapesTo reports whether the text of a query stands for a value. It decodes only a text of the right length.
func unescapesTo(escaped, value string) bool {
	if len(escaped)-2*strings.Count(escaped, "%") != len(value) {
		return false
	}
	text, err := url.QueryUnescape(escaped)
	return err == nil && text == value
}

// namesCredential adds the names under which frameworks keep a session's ID.
func namesCredential(name string) bool {
	const php = "sessid" // as in PHPSESSID
	isSession := strings.EqualFold(name[max(0, len(name)-len(php)):], php) || strings.EqualFold(name, "sid") ||
		name == "connect.sid"
	return isSession || web.NamesCredential(name)
}
