package kv

import (
	"testing"

	"github.com/jatah-io/jatah/hybrid/internal/env"
	"github.com/jatah-io/jatah/hybrid/internal/kvhost"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/testkit/golden"
	"github.com/jatah-io/jatah/internal/wire"
)

func TestGoldenOfACall(t *testing.T) {
	var v Values
	v.Init(kvhost.Config{Env: env.Env{Now: func() int64 { return now }}})
	v.Serve(func(request, _ []byte) ([]byte, bool) { return request, true })
	call := wire.Marshal(struct{ Request []byte }{[]byte("GET")})
	golden.Read(t, "call", call, "GET", func(b []byte) (string, error) {
		var d owner.Decision
		v.serveCall(&owner.Request{Args: owner.Opaque(b)}, &d)
		return string(owner.As[owner.Opaque](d.Result)), nil
	})
}
