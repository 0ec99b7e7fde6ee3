package httpapi

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/frontend/auth"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

func TestADefinitionStandsForAName(t *testing.T) {
	a := newAPI(t, Config{})
	for _, step := range []struct {
		call, body string
		status     int
		has        string
	}{
		{"POST /v1/take", `{"limit":"1/h,burst=2","key":"u"}`, 200, `"remaining":1`},
		{"POST /v1/take-all", `{"takes":[{"limit":"1/60m, burst=2","key":"u"}]}`, 200, `"remaining":0`},
		{"POST /v1/take", `{"limit":"1/h,burst=2","key":"u"}`, 429, `1/h,burst=2`},
		{"POST /v1/take-all", `{"takes":[{"limit":"1/60m, burst=2","key":"u"}]}`, 429, `1/h,burst=2`},
		{"POST /v1/refund", `{"limit":"1/h,burst=2","key":"u","cost":1}`, 200, `"remaining":1`},
		{"GET /v1/peek?limit=1/h,burst=2&key=u", "", 200, `"remaining":1`},
		{"POST /v1/acquire", `{"limit":"algorithm=concurrency,max=1","key":"u"}`, 200, `"permit"`},
		{"POST /v1/acquire", `{"limit":"max=1,algorithm=concurrency","key":"u"}`, 429, ""},
		{"POST /v1/take", `{"limit":"1/h,brust=2","key":"u"}`, 400, `brust ... \"burst\"`},
		{"POST /v1/take", `{"limit":"1/h,parent=none","key":"u"}`, 400, `define it first`},
		{"PUT /v1/limits/1%2Fh", `{"rate":"5/s"}`, 400, `looks like a rate`},
	} {
		method, path, _ := strings.Cut(step.call, " ")
		if w := a.call(method, path, step.body); w.Code != step.status || !expect.InOrder(w.Body.String(), step.has) {
			t.Errorf("%s %s: got %d %s, want %d with %s", step.call, step.body, w.Code, w.Body, step.status, step.has)
		}
	}
	token := auth.Token{Limits: []string{"1*", "5/s,burst=2"}}
	for limit, want := range map[string]bool{"1/s,parent=other": false, "5/s,burst=2": true, "1/users": true} {
		expect.Equal(t, "the token covers "+limit, token.Covers(limit), want) // a prefix must not cover options
	}
}

func TestATokenCoversAllVariantsOfItsDefinition(t *testing.T) {
	tokens, err := NewTokens(Token{Name: "some", Roles: RoleTake, Limits: []string{"5/m"}, Secret: someToken})
	if err != nil {
		t.Fatal(err)
	}
	a := newAPI(t, Config{Access: Access{Tokens: tokens}})
	for limit, want := range map[string]int{"5/m": 200, "5/min": 200, "5/60s": 200, "5/m,burst=9": 403} {
		testhttp.Want(t, limit, a.take(`{"limit":"`+limit+`","key":"u"}`, "Jatah-Token", someToken), want)
	}
}
