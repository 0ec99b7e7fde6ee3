package script

import (
	"testing"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// faultyTx dereferences nil in each read.
type faultyTx struct {
	keyspace.Tx
	missing keyspace.Tx // always nil
}

func (tx faultyTx) Get(key string) (keyspace.Value, bool) { return tx.missing.Get(key) }

func TestOnlyABugOfTheInterpreterIsReported(t *testing.T) {
	cache, reported := newCache(), 0
	cache.OnPanic(func(any) { reported++ })
	for body, want := range map[string]int{"error('mine')": 0, "goto x": 0, "return redis.call('GET', KEYS[1])": 1} {
		reported = 0
		var w resp.Writer
		if s, _, err := cache.Load([]byte(body)); err == nil {
			s.Run(faultyTx{Tx: newTx()}, testCall, &w)
		}
		if reported != want {
			t.Errorf("%s: %d reports, want %d; reply %q", body, reported, want, w.Buf)
		}
	}
}
