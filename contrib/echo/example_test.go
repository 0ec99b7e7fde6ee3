package jatahecho_test

import (
	"context"
	"fmt"
	"net/http/httptest"

	"github.com/labstack/echo/v5"

	"github.com/jatah-io/jatah"
	jatahecho "github.com/jatah-io/jatah/contrib/echo"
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

	router := echo.New()
	router.Use(jatahecho.Limit(api, middleware.ByIP.And(jatahecho.ByRoute)))
	router.GET("/users/:id", func(c *echo.Context) error { return c.String(200, "a user") })
	router.GET("/orders", func(c *echo.Context) error { return c.String(200, "the orders") })

	for _, path := range []string{"/users/1", "/users/2", "/users/3", "/orders"} {
		w := httptest.NewRecorder()
		router.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code)
	}
	// Output:
	// /users/1 200
	// /users/2 200
	// /users/3 429
	// /orders 200
}
