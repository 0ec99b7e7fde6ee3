package web

import (
	"bytes"
	"slices"
)

var credentialWords = [][]byte{
	[]byte("accesskey"), []byte("apikey"), []byte("authorization"), []byte("cookie"), []byte("password"),
	[]byte("secret"), []byte("session"), []byte("subscriptionkey"), []byte("token"),
	[]byte("appkey"), []byte("authkey"), []byte("functionskey"), []byte("licensekey"),
}

// NamesCredential guesses whether a header, cookie or parameter with this name holds a credential. Case and punctuation
// do not matter, so X-API-Key and api_key both do. It allocates nothing for a name of up to 64 bytes.
func NamesCredential(name string) bool {
	letters := make([]byte, 0, 64)
	for _, c := range []byte(name) {
		switch {
		case 'A' <= c && c <= 'Z':
			letters = append(letters, c-'A'+'a')
		case c != '-' && c != '_' && c != '.':
			letters = append(letters, c)
		}
	}
	return slices.ContainsFunc(credentialWords, func(word []byte) bool { return bytes.Contains(letters, word) })
}
