//go:build unix

package clients

// These scenarios cover a middleware whose settings would silently harm its visitors.

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
)

// The applications trust only X-Forwarded-For, so a proxy that sends X-Real-Ip hides its visitors.
func hiddenVisitors(s *scene) {
	s.eachFramework(func(framework, key string) {
		before := s.reported()
		roomy := s.app(framework, layer{Limit: "api", ByAddress: true})
		s.wantStatuses(roomy, "", []int{200, 200}, "X-Real-Ip", newAddress())
		if n := s.reported() - before; n != 1 {
			s.Errorf("%s: got %d reports before any denial, want 1", framework, n)
		}
		s.wantReport("a proxy that is not trusted")

		url := s.app(framework, layer{Limit: "web", ByAddress: true})
		var got, forged response
		for range 3 {
			got, forged = s.get(url, "", "X-Real-Ip", newAddress()), s.preflight(url, "/", "X-Real-Ip", newAddress())
		}
		for _, r := range []response{got, forged} {
			if r.status != 500 || !strings.Contains(r.body, "problem:untrusted-proxy") || r.header.Get("RateLimit") != "" {
				s.Errorf("%s: a new visitor got %v, want a 500 with the cause", framework, r)
			}
		}

		// The count is the visitor's own without a proxy, if the header names the address, or under another key.
		s.wantStatuses(url, "", []int{429})
		s.wantStatuses(url, "", []int{429}, "Forwarded", `for="127.0.0.1:80";proto=http`)
		s.wantStatuses(s.app(framework, layer{Limit: "web"}), key, []int{200, 200, 429}, "X-Real-Ip", newAddress())
	})
}

// The option address tells the middleware what the proxy knows.
func addressOption(s *scene) {
	url := s.app(s.frameworks[0], layer{Limit: "web", ByAddress: true, Functions: map[string]any{"address": "X-Real-Ip"}})
	for range 2 {
		address := newAddress()
		s.wantStatuses(url, "", []int{200, 200, 429}, "X-Real-Ip", address)
		if got := s.preflight(url, "/", "X-Real-Ip", address); got.status != 200 {
			s.Errorf("the first preflight of an address got %v", got)
		}
	}
}

// A key that the request has as a credential reaches no node, unless it is hashed or declared plain.
func credentials(s *scene) {
	s.eachFramework(func(framework, _ string) {
		secret := fmt.Sprint("secret-", visitors.Add(1))
		url := s.app(framework, layer{Limit: "api"})
		for _, header := range [][]string{
			{"X-Api-Key", secret}, {"Authorization", "Bearer " + secret}, {"Cookie", "theme=dark; connect.sid=" + secret},
			{"Cookie", `PHPSESSID="` + secret + `"`},
		} {
			s.wantStatuses(url, secret, []int{500}, header...)
			s.wantReport("(?is)seems to be a credential.*hashed.*plain_?key")
		}
		query := "/?page=2&api_key=" + strings.ReplaceAll(secret, "-", "%2D")
		if got := send(s.Context(), http.MethodGet, url, query, "X-Key", secret); got.status != 500 {
			s.Errorf("%s: a key from the query got %v, want 500", framework, got)
		}
		if report := s.do(op{Op: "errors"}).Detail; strings.Contains(report, secret) {
			s.Errorf("%s: the report reveals the credential: %s", framework, report)
		}
		s.wantSpent("api", secret, 0)

		s.wantStatuses(url, secret, []int{200}, "Cookie", "user="+secret, "X-Business-Id", secret)
		s.wantStatuses(s.app(framework, layer{Limit: "api", PlainKey: true}), secret, []int{200}, "X-Api-Key", secret)
		s.wantSpent("api", secret, 2)
		hashing := s.app(framework, layer{Limit: "api", Hashed: true})
		s.wantStatuses(hashing, secret, []int{200}, "X-Api-Key", secret)
		s.wantSpent("api", fmt.Sprintf("%x", sha256.Sum256([]byte(secret))), 1)
		s.wantStatuses(hashing, "", []int{400})
	})
}
