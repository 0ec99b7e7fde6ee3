package httpapi

import "net/http"

// insteadOfReservations ends the error for a path or a field with which a caller tries to reserve tokens.
const insteadOfReservations = "Reservations were removed: send the estimate to /v1/take, " +
	"then send the difference from the actual cost to /v1/refund or /v1/charge."

// reservationPaths get an error that names the replacement, instead of the general one for an unknown path.
var reservationPaths = []string{"/v1/reserve", "/v1/commit", "/v1/cancel"}

// isReservationField reports whether a field in a body of this shape can only be meant for a reservation.
// Permits have a ttl_ms of their own.
func isReservationField(name []byte, of *shape) bool {
	countsTokens := of.fields&(fieldCost|fieldTakes) != 0
	return string(name) == "reservation" || string(name) == "costs" || string(name) == "ttl_ms" && countsTokens
}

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
