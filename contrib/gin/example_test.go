package jatahgin_test

import (
	"context"
	"fmt"
	"net/http/httptest"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah"
	jatahgin "github.com/jatah-io/jatah/contrib/gin"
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

	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.Use(gin.Recovery(), jatahgin.Limit(api, middleware.ByIP.And(jatahgin.ByRoute)))
	router.GET("/users/:id", func(c *gin.Context) { c.String(200, "a user") })
	router.GET("/orders", func(c *gin.Context) { c.String(200, "the orders") })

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
