package field

import (
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
)

// A Buffer keeps what was read of one request's body. The zero value has read nothing.
type Buffer struct{ body *bodyPeek }

// bodyPeek holds the part of a body that has been buffered to find a field.
type bodyPeek struct {
	data []byte
	rest io.ReadCloser // the unread part
	err  error         // the error that ended rest, including io.EOF; nil if there may be more
}

// peek reads the start of the body and puts it back for the handler. whole reports that data is the entire body, at
// most bound bytes. A body with a Content-Length above bound is not read, because reading sends "100 Continue", which
// invites an upload that we are about to reject.
func (s Source) peek(bound int64) (data []byte, whole bool) {
	r := s.HTTP
	switch {
	case r.Body == nil || r.Body == http.NoBody:
		return nil, true
	case r.ContentLength > bound:
		return nil, false
	case s.Buffer.body == nil:
		s.Buffer.body = &bodyPeek{rest: r.Body}
		r.Body = &replay{peek: s.Buffer.body}
	}
	b := s.Buffer.body
	if b.err == nil && int64(len(b.data)) <= bound {
		more, err := io.ReadAll(io.LimitReader(b.rest, bound+1-int64(len(b.data))))
		b.data = append(b.data, more...)
		if err == nil && int64(len(b.data)) <= bound {
			err = io.EOF
		}
		b.err = err
	}
	ended := b.err == io.EOF //nolint:errorlint // only a bare io.EOF is the proper end of a body
	return b.data, ended && int64(len(b.data)) <= bound
}

// replay returns the peeked bytes and then the rest of the body. As in net/http, Close may run concurrently with Read.
type replay struct {
	peek   *bodyPeek
	off    int
	closed atomic.Bool
}

func (r *replay) Read(p []byte) (int, error) {
	if r.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	if r.off < len(r.peek.data) {
		n := copy(p, r.peek.data[r.off:])
		r.off += n
		if r.off == len(r.peek.data) {
			r.peek.data = nil // frees the buffer during a long request
			r.off = 0
		}
		return n, nil
	}
	if r.peek.err != nil {
		return 0, r.peek.err
	}
	return r.peek.rest.Read(p)
}

func (r *replay) Close() error {
	r.closed.Store(true)
	return r.peek.rest.Close()
}

// mediaTypeOf returns the media type of the body. Like PHP, it accepts anything after the type.
func mediaTypeOf(h http.Header) string {
	kind := strings.TrimSpace(h.Get("Content-Type"))
	if i := strings.IndexAny(kind, ";, \t"); i >= 0 {
		kind = kind[:i]
	}
	return strings.ToLower(kind)
}

// The media types of forms.
const (
	formType      = "application/x-www-form-urlencoded"
	multipartType = "multipart/form-data"
)

// hasReadableType reports whether frameworks decode a body of this Content-Type as JSON, as a form, or not at all.
// Under another type, the same bytes can hold other values: an XML decoder finds an element inside a JSON string.
// Some frameworks choose their decoder by a prefix or a substring of the header, so they take application/xml+json
// for XML.
func hasReadableType(h http.Header) bool {
	mediaType, header := mediaTypeOf(h), strings.ToLower(h.Get("Content-Type"))
	if mediaType == multipartType { // its random boundary may contain "xml", but not a whole type
		return !strings.Contains(header, "application/xml") && !strings.Contains(header, "text/xml")
	}
	if strings.Contains(header, "xml") {
		return false
	}
	switch mediaType {
	case formType, "application/json", "text/plain", "application/octet-stream", "":
		return true
	}
	resemblesForm := strings.HasPrefix(mediaType, formType) || strings.HasPrefix(mediaType, multipartType)
	return strings.HasSuffix(mediaType, "+json") && !resemblesForm
}

// hasExtendedBoundary reports whether the Content-Type has the parameter boundary* of RFC 2231. Some applications obey
// it and others ignore it, so they would read different forms. No client needs it.
func hasExtendedBoundary(h http.Header) bool {
	for parameter := range strings.SplitSeq(strings.ToLower(h.Get("Content-Type")), ";") {
		if strings.HasPrefix(strings.TrimSpace(parameter), "boundary*") {
			return true
		}
	}
	return false
}

// opaqueBody reports whether an application may decode the body to something other than the middleware sees.
func opaqueBody(h http.Header) bool {
	transforms := func(coding string) bool { return !strings.EqualFold(strings.TrimSpace(coding), "identity") }
	if slices.ContainsFunc(h.Values("Content-Encoding"), transforms) {
		return true
	}
	types := h.Values("Content-Type")
	if len(types) != 1 {
		return len(types) > 1
	}
	_, params, _ := mime.ParseMediaType(types[0])
	switch strings.ToLower(params["charset"]) {
	case "", "utf-8", "utf8", "us-ascii", "iso-8859-1", "windows-1252":
		return false
	}
	return true // such as UTF-7, in which JSON stays valid
}
