package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"time"

	"github.com/jatah-io/jatah/httpapi/internal/httpserver"
)

// These numbers estimate what a call holds, in bytes.
const (
	// bodyWeight is for one byte of the body's buffer: the byte, its copy in a key, and the buffer before it grew.
	bodyWeight = 3
	// valueBytes is for a value in the tree of a limit's definition, with the spare capacity and the stack that it needs.
	valueBytes = 384
	// itemBytes is for a take of a batch, with its decision or its problem.
	itemBytes = 640
)

// treeSize estimates the bytes of a parsed definition. A delimiter comes before each value.
func treeSize(text []byte) (size int) {
	for _, delimiter := range []byte(",:[{") {
		size += valueBytes * bytes.Count(text, []byte{delimiter})
	}
	return size
}

// reserve says how many bytes a request holds for its body and its response. They count until the handler returns.
func reserve(ctx context.Context, bytes int) *problem {
	if httpserver.MemoryOf(ctx).Reserve(bytes) != nil {
		return overloaded()
	}
	return nil
}

func overloaded() *problem {
	return &problem{slug: "overloaded", status: http.StatusServiceUnavailable, retry: time.Second,
		detail: httpserver.Overloaded}
}
