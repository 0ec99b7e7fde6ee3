package middleware

import (
	"context"
	"net/http"
	"reflect"
)

// The contexts of gin and Fiber are a context.Context, so a handler can pass them to this package. But they do not have
// the values of the request's context. These keys lead there, without an import of either framework.
const (
	ginKey   = "_gin-gonic/gin/contextkey"                    // gin.ContextKey, whose value is the *gin.Context
	fiberKey = "github.com/jatah-io/jatah/middleware.context" // contrib/fiber stores the request's context under it
)

// requestValue is ctx.Value for the context that a handler has passed, which may be that of a framework.
func requestValue(ctx context.Context, key any) any {
	if value := ctx.Value(key); value != nil {
		return value
	}
	if c := ctx.Value(ginKey); c != nil {
		if r, _ := reflect.ValueOf(c).Elem().FieldByName("Request").Interface().(*http.Request); r != nil {
			return r.Context().Value(key)
		}
	}
	if inner, ok := ctx.Value(fiberKey).(context.Context); ok {
		return inner.Value(key)
	}
	return nil
}
