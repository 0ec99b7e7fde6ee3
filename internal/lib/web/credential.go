package web

import (
	"slices"
	"strings"
)

var credentialWords = []string{
	"accesskey", "apikey", "authorization", "cookie", "password", "secret", "session", "subscriptionkey", "token",
	"appkey", "authkey", "functionskey", "licensekey",
}

var unpunctuated = strings.NewReplacer("-", "", "_", "", ".", "")

// NamesCredential guesses whether a header, cookie or parameter with this name holds a credential. Case and punctuation
// do not matter, so X-API-Key and api_key both do.
func NamesCredential(name string) bool {
	letters := strings.ToLower(unpunctuated.Replace(name))
	return slices.ContainsFunc(credentialWords, func(word string) bool { return strings.Contains(letters, word) })
}
