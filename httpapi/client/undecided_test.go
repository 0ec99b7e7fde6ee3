package client_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/httpapi/client"
)

// ownerlessFor answers takes and batches as a node that reaches no owner for some time, and allows them afterwards.
func ownerlessFor(d time.Duration) http.HandlerFunc {
	end := time.Now().Add(d)
	return func(w http.ResponseWriter, r *http.Request) {
		status, body, item := 200, allowed, allowed
		if time.Now().Before(end) {
			status, body = 503, `{"type":"urn:jatah:problem:undecided","status":503,"reason":"no-owner"}`
			item = `{"error":` + body + "}"
		}
		if r.URL.Path == "/v1/batch" {
			status, body = 200, `{"results":[`+item+"]}"
		}
		says(status, body)(w, r)
	}
}

func TestANodeThatReachesNoOwner(t *testing.T) {
	for _, cfg := range []client.Config{{}, {Batch: client.Batch{Max: 8}}} {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t)
			l.serve("n1", ownerlessFor(time.Minute))
			l.serve("n2", ownerlessFor(0))
			if d, err := l.client(cfg, "n1", "n2").Limiter("api").Take(t.Context(), key("u"), 1); !d.Allowed {
				t.Errorf("%+v: the other node was not asked: %v", cfg.Batch, err)
			}
			api := l.client(cfg, "n1").Limiter("api")
			_, err := api.Take(t.Context(), key("u"), 1)
			if !errors.Is(err, client.ErrUndecided) || errors.Is(err, client.ErrUncertain) {
				t.Errorf("%+v: take: %v", cfg.Batch, err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if _, err := api.Wait(ctx, key("u"), 1); !errors.Is(err, client.ErrDeadline) {
				t.Errorf("%+v: a short wait: %v", cfg.Batch, err)
			}
			if d, err := api.Wait(t.Context(), key("u"), 1); !d.Allowed {
				t.Errorf("%+v: a long wait: %v", cfg.Batch, err)
			}
		})
	}
}
