package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/testkit/assertions"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

func TestMain(m *testing.M) {
	assertions.Enable()
	proctest.Main(m, main)
}

func TestItRunsANodeWithTheFlagsOfServe(t *testing.T) {
	addr := proctest.Addresses(t, 1)[0]
	proctest.StartMain(t, proc.Spec{
		Args: []string{"--http", addr, "--limit", "api=1/h"}, Ready: proc.HTTPReady("http://" + addr + "/readyz"),
	})
	for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
		take := strings.NewReader(`{"limit":"api","key":"ada"}`)
		response, err := http.Post("http://"+addr+"/v1/take", "application/json", take)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		expect.Equal(t, "status", response.StatusCode, want)
	}
}
