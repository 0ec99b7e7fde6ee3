package frameworks_test

import (
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofiber/fiber/v3"
	recoverer "github.com/gofiber/fiber/v3/middleware/recover"

	"github.com/jatah-io/jatah"
	jatahfiber "github.com/jatah-io/jatah/contrib/fiber"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/middleware"
)

func TestFiberCountsWrongPasswordsOnThreeNodes(t *testing.T) {
	errPassword := errors.New("wrong password")
	config := fiber.Config{ErrorHandler: func(c fiber.Ctx, err error) error {
		if errors.Is(err, errPassword) {
			return c.SendStatus(401)
		}
		return fiber.DefaultErrorHandler(c, err)
	}}
	synctest.Test(t, func(t *testing.T) {
		instances := threeInstances(t, 0, func(node *jatah.Node) (http.Handler, error) {
			tries := node.MustDefine(jatah.Limit{Name: "tries", Rate: jatah.PerDay(5)})
			failures := []middleware.RuleLimit{{Limiter: tries, Key: middleware.ByIP, Counts: middleware.Failures}}
			rules := must(middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: failures}}}))
			app := fiber.New(config)
			app.Get("/", recoverer.New(), jatahfiber.Middleware(rules), func(c fiber.Ctx) error {
				time.Sleep(time.Millisecond) // so that the guesses overlap
				switch c.Get("User") {
				case "status":
					return c.SendStatus(401)
				case "error":
					return fiber.ErrUnauthorized
				case "own error":
					return errPassword
				}
				panic("broken")
			})
			return fiberHandler(app), nil
		})
		for c, status := range map[client]int{{"status", 1}: 401, {"error", 2}: 401, {"own error", 3}: 401, {"", 4}: 500} {
			expect.Equal(t, c.user, c.flood(t.Context(), instances), map[int]int{status: 5, 429: 115})
			testhttp.Want(t, c.user, c.get(t.Context(), instances[0]), 429, "rate-limited")
		}
	})
}

func TestFiberHoldsPermitsUntilTheHandlerEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var served atomic.Int64
		instances := threeInstances(t, 0, func(node *jatah.Node) (http.Handler, error) {
			flight := must(node.Define(jatah.Limit{Name: "flight", Algorithm: jatah.Concurrency, Max: 2}))
			app := fiber.New()
			app.Get("/", recoverer.New(), jatahfiber.Limit(flight, middleware.ByIP), func(c fiber.Ctx) error {
				served.Add(1)
				time.Sleep(time.Second)
				switch c.Get("User") {
				case "panic":
					panic("broken")
				case "error":
					return fiber.ErrBadGateway
				}
				return nil
			})
			return fiberHandler(app), nil
		})
		for _, ending := range []string{"success", "error", "panic", "success"} {
			var callers sync.WaitGroup
			for i := range 9 {
				callers.Go(func() { client{ending, 1}.get(t.Context(), instances[i%3]) })
				time.Sleep(50 * time.Millisecond)
			}
			callers.Wait()
			expect.Equal(t, "requests served that end in "+ending, served.Swap(0), 2)
			time.Sleep(time.Second) // for the releases to arrive
		}
	})
}
