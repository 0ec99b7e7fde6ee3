package config

import (
	"net/http/httptest"
	"testing"
)

func TestAPageIsServedWithItsType(t *testing.T) {
	for configured, want := range map[string]string{"": "text/html; charset=utf-8", "text/plain": "text/plain"} {
		r := EdgeResponse{Page: "Slow down", ContentType: configured}
		w := httptest.NewRecorder()
		r.response().Handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		if got := w.Header().Get("Content-Type"); got != want || w.Body.String() != r.Page {
			t.Errorf("got %q as %q, want the page as %q", w.Body, got, want)
		}
	}
}
