// Package rpcstatus finds the result of a call in gRPC, gRPC-Web or Connect. These protocols send their errors with the
// HTTP status 200, and one handler often speaks all three, so the caller chooses where the result is.
package rpcstatus

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// A code is a result of gRPC, with its name in Connect and the HTTP status that both map it to.
type code struct {
	name   string
	status int
}

// codes is indexed by gRPC's numbers.
var codes = []code{
	{"ok", http.StatusOK},
	{"canceled", 499}, // nginx's "client closed request"
	{"unknown", http.StatusInternalServerError},
	{"invalid_argument", http.StatusBadRequest},
	{"deadline_exceeded", http.StatusGatewayTimeout},
	{"not_found", http.StatusNotFound},
	{"already_exists", http.StatusConflict},
	{"permission_denied", http.StatusForbidden},
	{"resource_exhausted", http.StatusTooManyRequests},
	{"failed_precondition", http.StatusBadRequest},
	{"aborted", http.StatusConflict},
	{"out_of_range", http.StatusBadRequest},
	{"unimplemented", http.StatusNotImplemented},
	{"internal", http.StatusInternalServerError},
	{"unavailable", http.StatusServiceUnavailable},
	{"data_loss", http.StatusInternalServerError},
	{"unauthenticated", http.StatusUnauthorized},
}

// The numbers of the codes for a success, and for an error to which the handler has given no code.
const (
	OK      = 0
	Unknown = 2
)

// OfCode returns the HTTP status that stands for a code of gRPC.
func OfCode(number int) int {
	if number < 0 || number >= len(codes) {
		return http.StatusInternalServerError
	}
	return codes[number].status
}

func ofName(name string) int {
	return slices.IndexFunc(codes, func(c code) bool { return c.name == name })
}

func ofNumber(text string) (number int, known bool) {
	number, err := strconv.Atoi(strings.TrimSpace(text))
	return number, err == nil
}

// The prefixes of the content types. A unary call of Connect has none of them, and sends a real HTTP status.
const (
	grpcType    = "application/grpc"
	webType     = "application/grpc-web"
	connectType = "application/connect+"
)

func contentType(head http.Header) string {
	if lines := head["Content-Type"]; len(lines) > 0 {
		return strings.ToLower(lines[0])
	}
	return ""
}

// Of returns the code of a response, which is OK unless the response is that of an RPC. head includes the trailers,
// and body may be nil. known is false if an RPC has ended without a result that can be read.
func Of(head http.Header, body *Body) (number int, known bool) {
	if t := contentType(head); !strings.HasPrefix(t, grpcType) && !strings.HasPrefix(t, connectType) {
		return OK, true
	}
	for _, name := range [...]string{"Grpc-Status", http.TrailerPrefix + "Grpc-Status"} {
		if lines := head[name]; len(lines) > 0 {
			return ofNumber(lines[0])
		}
	}
	if body == nil {
		return 0, false
	}
	return body.result()
}
