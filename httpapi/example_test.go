package httpapi_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
)

// The limit allows one request an hour, so the second take is denied.
func Example() {
	node, err := jatah.Start(context.Background(), jatah.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if _, err := node.Define(jatah.Limit{Name: "api", Rate: jatah.PerHour(1)}); err != nil {
		fmt.Println(err)
		return
	}
	api := httpapi.New(node, httpapi.Config{}) // an http.Handler

	for range 2 {
		w, body := httptest.NewRecorder(), strings.NewReader(`{"limit":"api","key":"alice"}`)
		api.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/take", body))
		fmt.Println(w.Code)
	}
	// Output:
	// 200
	// 429
}
