package client

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah/internal/errtext"
)

// Errors of this package; match them with errors.Is.
var (
	// ErrConfig means that a setting is wrong. The text says how to fix it.
	ErrConfig = errtext.New("client", "bad setting")
	// ErrUncertain means that a call got no answer and may have been carried out. Calls that are safe to repeat never
	// return it.
	ErrUncertain = errtext.New("client", "the request may have been carried out")
	// ErrDeadline means that the context would end before the next try or before the request could pass.
	ErrDeadline = errtext.New("client", "the context ends before the request can pass")
	// ErrImpossible means that waiting cannot help. The cost is above the limit's capacity, the rate is 0, or the
	// key is blocked without an end.
	ErrImpossible = errtext.New("client", "the request can never pass")
	// ErrPaused means that the remote has paused the key for longer than Retry.MaxRetryAfter.
	ErrPaused = errtext.New("client", "paused by the remote")
	// ErrAnswer means that the response does not come from this API.
	ErrAnswer = errtext.New("client", "not an answer of the HTTP API")

	// ErrUnauthenticated matches any 401: the token is missing or unknown. ErrForbidden matches any 403: the token
	// lacks the role or the limit.
	ErrUnauthenticated = errtext.New("client", "unauthenticated")
	ErrForbidden       = errtext.New("client", "forbidden")

	// The following errors match a *Problem of their type.

	ErrUnknownLimit    = errtext.New("client", "unknown limit")
	ErrUnknownPlan     = errtext.New("client", "unknown plan")
	ErrUnknownPermit   = errtext.New("client", "unknown permit") // released, expired, or its node is gone
	ErrUnknownNode     = errtext.New("client", "unknown node")
	ErrUnknownOverride = errtext.New("client", "unknown override")
	ErrChanged         = errtext.New("client", "changed meanwhile") // the limit does not have the given tag
	ErrUndecided       = errtext.New("client", "undecided")         // the node could not decide
	ErrNotReady        = errtext.New("client", "not ready")
	ErrConflict        = errtext.New("client", "conflict") // any 409, as for a limit from a file

	ErrUnknownReservation = errtext.New("client", "unknown reservation") // the id is damaged, or of another cluster
	ErrReservationExpired = errtext.New("client", "reservation expired") // more than an hour after its ttl
)

// errorf formats an error that begins with the name of this package.
func errorf(format string, args ...any) error {
	return errtext.In("client", errtext.Errorf(format, args...))
}

// slugs maps the last part of a problem's type to its error.
var slugs = map[string]error{
	"unknown-limit": ErrUnknownLimit, "unknown-plan": ErrUnknownPlan, "unknown-permit": ErrUnknownPermit,
	"unknown-node": ErrUnknownNode, "undecided": ErrUndecided, "not-ready": ErrNotReady,
	"unknown-override": ErrUnknownOverride, "precondition-failed": ErrChanged,
	"unknown-reservation": ErrUnknownReservation, "reservation-expired": ErrReservationExpired,
}

const problemType = "urn:jatah:problem:"

// Problem is an error response of a node (application/problem+json) or of a proxy. Get it with errors.As, and do not
// change it.
type Problem struct {
	Addr   string // the address that answered
	Status int
	Type   string // stable, such as urn:jatah:problem:unknown-limit; "" from a proxy
	Title  string
	Detail string // an explanation for people
	Field  string // the wrong field of the request, if any
	Reason string // stable, narrows Type; "no-owner" means undecided and not admitted
	// RetryAfter is the wait from the Retry-After header, or 0.
	RetryAfter time.Duration
}

// Error describes the problem in one line.
func (p *Problem) Error() string { return "client: " + p.Plain() }

// Plain is like Error, without the name of this package.
func (p *Problem) Plain() string {
	var b strings.Builder
	b.WriteString(p.Addr + " answered ")
	b.WriteString(strconv.Itoa(p.Status))
	if title := http.StatusText(p.Status); title != "" {
		b.WriteString(" " + title)
	} else if p.Title != "" {
		b.WriteString(" " + p.Title)
	}
	detailNamesField := strings.HasPrefix(p.Detail, p.Field+":")
	if p.Field != "" && !detailNamesField {
		b.WriteString(" for " + p.Field)
	}
	if p.Detail != "" {
		b.WriteString(": " + strings.TrimSuffix(p.Detail, "."))
	}
	return b.String()
}

// Is matches the errors of this package that stand for types of problems.
func (p *Problem) Is(target error) bool {
	switch target {
	case ErrConflict:
		return p.Status == http.StatusConflict
	case ErrUnauthenticated:
		return p.Status == http.StatusUnauthorized
	case ErrForbidden:
		return p.Status == http.StatusForbidden
	}
	slug, ours := strings.CutPrefix(p.Type, problemType)
	return ours && slugs[slug] == target
}

// noOwner says that the node refused because it reaches no owner of the key. Another node may reach one.
func (p *Problem) noOwner() bool { return p.Is(ErrUndecided) && p.Reason == "no-owner" }

// problemOf decodes an error response.
func problemOf(addr string, status int, head http.Header, body []byte) *Problem {
	p := parseProblem(body)
	p.Addr = addr
	p.Status = status // the status of the body is advisory
	p.RetryAfter, _ = retryAfter(head, time.Now())
	return p
}

func parseProblem(body []byte) *Problem {
	var b struct {
		Type, Title, Detail, Field, Reason string
		Status                             int
	}
	if err := json.Unmarshal(body, &b); err != nil { // the page of a proxy: show how it begins
		return &Problem{Status: b.Status, Detail: excerpt(body), Reason: b.Reason}
	}
	return &Problem{Status: b.Status, Type: b.Type, Title: b.Title, Detail: b.Detail, Field: b.Field, Reason: b.Reason}
}

// excerpt returns the start of a body on one line, or "" if the body is not text.
func excerpt(body []byte) string {
	const most = 120
	if len(body) > most {
		body = body[:most]
		for i := 0; i < utf8.UTFMax && !utf8.Valid(body); i++ { // cut inside a character
			body = body[:len(body)-1]
		}
	}
	if !utf8.Valid(body) {
		return ""
	}
	return strings.Join(strings.Fields(string(body)), " ")
}
