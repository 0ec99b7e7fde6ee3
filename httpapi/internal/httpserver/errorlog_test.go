package httpserver

import (
	"bytes"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhatNetHTTPReportsIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		srv := New(http.NotFoundHandler(), slog.New(slog.NewTextHandler(&log, nil)))
		for range 1000 {
			srv.ErrorLog.Print("http: TLS handshake error")
		}
		if n := strings.Count(log.String(), "\n"); n != maxErrorLines {
			t.Errorf("%d lines", n)
		}
		log.Reset()
		time.Sleep(time.Second)
		srv.ErrorLog.Print("http: later")
		if !strings.Contains(log.String(), `level=WARN msg="http: later" library=jatah others=990`) {
			t.Errorf("log = %s, want a warning with others=990", &log)
		}
		log.Reset()
		srv.ErrorLog.Print(strings.Repeat("x", 100_000))
		if log.Len() > maxErrorBytes+100 {
			t.Errorf("a line of %d bytes", log.Len())
		}
	})
}
