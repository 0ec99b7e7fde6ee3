package jatahfiber_test

import (
	"context"
	"fmt"
	"net/http/httptest"

	"github.com/gofiber/fiber/v3"

	"github.com/jatah-io/jatah"
	jatahfiber "github.com/jatah-io/jatah/contrib/fiber"
	"github.com/jatah-io/jatah/middleware"
)

// Each address gets two requests an hour on each route.
func Example() {
	node, err := jatah.Start(context.Background(), jatah.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	api := node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerHour(2)})

	app := fiber.New()
	app.Use(jatahfiber.Limit(api, middleware.ByIP.And(jatahfiber.ByRoute)))
	app.Get("/users/:id", func(c fiber.Ctx) error { return c.SendString("a user") })
	app.Get("/orders", func(c fiber.Ctx) error { return c.SendString("the orders") })

	for _, path := range []string{"/users/1", "/users/2", "/users/3", "/orders"} {
		res, err := app.Test(httptest.NewRequest("GET", path, nil), fiber.TestConfig{})
		if err != nil {
			panic(err)
		}
		res.Body.Close()
		fmt.Println(path, res.StatusCode)
	}
	// Output:
	// /users/1 200
	// /users/2 200
	// /users/3 429
	// /orders 200
}
