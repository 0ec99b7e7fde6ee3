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

		url := s.app(framework, layer{Limit: "planless", ByAddress: true})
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

// A key that is the request's Authorization or X-Api-Key reaches no node, unless it is hashed or declared plain. Any
// other field may repeat the account's ID.
func credentials(s *scene) {
	s.eachFramework(func(framework, _ string) {
		secret := fmt.Sprint("secret-", visitors.Add(1))
		url := s.app(framework, layer{Limit: "api"})
		for _, header := range [][]string{{"X-Api-Key", secret}, {"Authorization", "Bearer " + secret}} {
			s.wantStatuses(url, secret, []int{500}, header...)
			s.wantReport("(?is)is a credential.*hashed.*plain_?key")
		}
		if report := s.do(op{Op: "errors"}).Detail; strings.Contains(report, secret) {
			s.Errorf("%s: the report reveals the credential: %s", framework, report)
		}
		s.wantSpent("api", secret, 0)

		if got := send(s.Context(), http.MethodGet, url, "/?pageToken="+secret, "X-Key", secret, "X-Token-Subject", secret,
			"Cookie", "session_user="+secret, "Authorization", "Bearer of-"+secret); got.status != 200 {
			s.Errorf("%s: a request that repeats the account's ID got %v", framework, got)
		}
		s.wantStatuses(s.app(framework, layer{Limit: "api", PlainKey: true}), secret, []int{200}, "X-Api-Key", secret)
		s.wantSpent("api", secret, 2)
		hashing := s.app(framework, layer{Limit: "api", Hashed: true})
		s.wantStatuses(hashing, secret, []int{200}, "X-Api-Key", secret)
		s.wantSpent("api", fmt.Sprintf("%x", sha256.Sum256([]byte(secret))), 1)
		s.wantStatuses(hashing, "", []int{400})
	})
}
