package httpapi

import "net/http"

// noIdempotencyKey rejects the header Idempotency-Key, because ignoring it would let the caller believe that a retry is
// safe. Forward auth must not call this function: there the header is the visitor's, and is meant for the backend.
func noIdempotencyKey(r *http.Request) *problem {
	if r.Header["Idempotency-Key"] == nil {
		return nil
	}
	return &problem{slug: "bad-idempotency-key", status: http.StatusBadRequest, field: "Idempotency-Key",
		detail: "Nothing was counted. Jatah does not deduplicate retries, so it rejects the header Idempotency-Key. " +
			"Remove the header, and do not repeat a call whose response was lost, because that call may have counted."}
}
