package logging_test

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/lib/logging"
)

func TestABlockedLogDropsOnlyDiagnostics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		log := logging.Labeled(slog.New(slog.NewTextHandler(w, nil)))
		began := time.Now()
		for range 1500 {
			log.With("a", 1).Info("diagnostic")
		}
		logging.Audit(log).Info("change")
		if waited := time.Since(began); waited > 20*time.Millisecond {
			t.Errorf("the callers have waited for %v", waited)
		}

		go func() {
			logging.Await(t.Context(), log)
			log.Info("afterwards")
			w.Close()
		}()
		out, _ := io.ReadAll(r)
		for text, want := range map[string]int{"msg=diagnostic": 1000, "lines=500": 1, "msg=change": 1, "afterwards": 1} {
			if got := strings.Count(string(out), text); got != want {
				t.Errorf("%d lines have %q, want %d", got, text, want)
			}
		}
	})
}

func BenchmarkLine(b *testing.B) {
	plain := slog.New(slog.NewTextHandler(io.Discard, nil))
	for name, log := range map[string]*slog.Logger{"queued": logging.Labeled(plain), "direct": logging.Direct(plain)} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				log.Info("hi")
			}
		})
	}
}
