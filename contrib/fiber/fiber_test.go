package jatahfiber_test

import (
	"bufio"
	"fmt"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	"github.com/valyala/fasthttp"

	"github.com/jatah-io/jatah"
	jatahfiber "github.com/jatah-io/jatah/contrib/fiber"
	"github.com/jatah-io/jatah/middleware"
)

var (
	tries    = jatah.Limit{Name: "tries", Rate: jatah.PerDay(5)}
	failures = middleware.RuleLimit{Key: middleware.ByIP, Counts: middleware.Failures}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// oneRule returns a rule set for the limit tries.
func oneRule(node *jatah.Node, use middleware.RuleLimit, when ...middleware.Condition) *middleware.RuleSet {
	use.Limiter = node.MustDefine(tries)
	rules := []middleware.Rule{{When: middleware.All(when...), Limits: []middleware.RuleLimit{use}}}
	return must(middleware.New(node, middleware.Config{Rules: rules}))
}

// connect returns a function that serves a raw request. Like a connection of fasthttp, it reuses its buffers.
func connect(t *testing.T, app *fiber.App) func(target, header, body string) *fasthttp.Response {
	serve, c := app.Handler(), new(fasthttp.RequestCtx)
	c.Init(new(fasthttp.Request), nil, nil)
	return func(target, header, body string) *fasthttp.Response {
		c.Response.Reset()
		c.ResetUserValues()
		text := fmt.Sprintf("POST %s HTTP/1.1\r\nHost: shop\r\nContent-Length: %d\r\n", target, len(body))
		if err := c.Request.Read(bufio.NewReader(strings.NewReader(text + header + "\r\n" + body))); err != nil {
			t.Fatal(err)
		}
		serve(c)
		return &c.Response
	}
}

// If this test fails after an upgrade of Fiber, revise the warnings about its adaptor.
func TestFibersOwnAdaptorLetsWrongPasswordsPass(t *testing.T) {
	app := fiber.New()
	app.Use(adaptor.HTTPMiddleware(oneRule(start(t), failures).Middleware))
	app.Post("/", func(c fiber.Ctx) error { return c.SendStatus(401) })
	post := connect(t, app)
	for range 100 {
		equal(t, "status", post("/", "", "").StatusCode(), 401)
	}
}

func TestKeysSurviveReusedBuffers(t *testing.T) {
	api := must(start(t).Define(tries))
	for name, part := range map[string]middleware.Key{
		"header": middleware.ByHeader("User"), "query": middleware.ByQuery("user"),
		"cookie": middleware.ByCookie("user").Plain(),
		"path":   middleware.KeyFunc(func(q *middleware.Request) (string, bool) { return q.Path[1:], true }),
		"body":   middleware.Body("user").Key(),
	} {
		var keys []string
		app := fiber.New()
		app.Use(jatahfiber.Limit(api, part), func(c fiber.Ctx) error {
			keys = append(keys, middleware.FromContext(c.Context()).Takes[0].Key)
			return c.Send(c.Body())
		})
		post, users := connect(t, app), []string{"ada", "bob", "eve"}
		for _, u := range users {
			header := "Content-Type: application/json\r\nUser: " + u + "\r\nCookie: user=" + u + "\r\n"
			body := `{"user":"` + u + `"}`
			equal(t, "the handler's body", string(post("/"+u+"?user="+u, header, body).Body()), body)
		}
		equal(t, name, keys, users)
	}
}

func TestOtherSpellingsOfARequestAreDenied(t *testing.T) {
	use := middleware.RuleLimit{Key: middleware.ByHeader("User")}
	app := fiber.New(fiber.Config{UnescapePath: true})
	app.Use(jatahfiber.Middleware(oneRule(start(t), use, middleware.Path("/login"))))
	app.Post("/login", func(fiber.Ctx) error { return nil })
	post := connect(t, app)
	const eve = "User: eve\r\n"
	for range 5 {
		equal(t, "status", post("/login", eve, "").StatusCode(), 200)
	}
	for _, target := range []string{"/LOGIN", "/login//", "/%6cogin", "/login#x", "/login?%", "http://other/login"} {
		equal(t, target, post(target, eve, "").StatusCode(), 429)
	}
	for _, header := range []string{eve + "User: new\r\n", "user: eve\r\n"} {
		equal(t, header, post("/login", header, "").StatusCode(), 429)
	}
	equal(t, "a bad escape", post("/login%", eve, "").StatusCode(), 400)
	equal(t, "a path without a rule", post("/other", eve, "").StatusCode(), 404)
}

func TestRulesChargeBytesAndKeepEarlierHeaders(t *testing.T) {
	use := middleware.RuleLimit{Key: middleware.ByIP, After: []middleware.After{middleware.ResponseBytes(1)}}
	const allowOrigin, origin = "Access-Control-Allow-Origin", "https://shop.example"
	for name, handler := range map[string]fiber.Handler{
		"string": func(c fiber.Ctx) error { return c.SendString("four") },
		"stream": func(c fiber.Ctx) error { return c.SendStream(strings.NewReader("four"), 4) },
	} {
		app := fiber.New()
		app.Use(func(c fiber.Ctx) error {
			c.Set(allowOrigin, origin)
			return c.Next()
		})
		app.Get("/", jatahfiber.Middleware(oneRule(start(t), use)), handler)
		for _, status := range []int{200, 429} {
			r := httptest.NewRequest("GET", "/", nil)
			r.Header.Set("Origin", origin)
			res := must(app.Test(r, fiber.TestConfig{})) // through fasthttp's server, without a timeout
			equal(t, name, res.StatusCode, status)
			equal(t, name, res.Header.Values(allowOrigin), []string{origin})
			equal(t, name, res.Header.Values("X-RateLimit-Limit"), []string{"5"})
		}
	}
}

func TestHandlersGetOnlyTheRealSoftHeader(t *testing.T) {
	node := start(t)
	limits := []middleware.RuleLimit{{Limiter: node.MustDefine(tries), Key: middleware.ByIP}}
	e := must(middleware.New(node, middleware.Config{Rules: []middleware.Rule{{SoftLimit: 0.5, Limits: limits}}}))
	app := fiber.New()
	app.Use(jatahfiber.Middleware(e), func(c fiber.Ctx) error { return c.SendString(c.Get(middleware.SoftHeader)) })
	post := connect(t, app)
	for _, want := range []string{"", "", "tries"} {
		equal(t, "header", string(post("/", middleware.SoftHeader+": forged\r\n", "").Body()), want)
	}
}
