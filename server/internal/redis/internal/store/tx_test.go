package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

func TestTheEngineCarriesTheLongestMessage(t *testing.T) {
	if keyspace.MaxMessage != kv.MaxCallBytes {
		t.Errorf("a message has up to %d bytes, but a call %d", keyspace.MaxMessage, kv.MaxCallBytes)
	}
}

func TestTransactionsAgreeWithAMap(t *testing.T) { synctest.Test(t, compareWithAMap) }

func compareWithAMap(t *testing.T) {
	const ms = int64(time.Millisecond)
	rng := rand.New(rand.NewPCG(1, 2))
	model := map[string]keyspace.Value{}
	s := New(hybrid.New(hybrid.Config{}).Values(), func(tx keyspace.Tx, _, _ []byte) []byte {
		now := tx.Now()
		points, models := []int{tx.Savepoint()}, []map[string]keyspace.Value{maps.Clone(model)}
		for range rng.IntN(60) {
			key := fmt.Sprint(rng.IntN(20))
			want, found := model[key]
			found = found && (want.Expires == 0 || want.Expires >= now/ms)
			got, ok := tx.Get(key)
			if ok != found {
				t.Fatalf("key %s exists: got %t, want %t", key, ok, found)
			}
			same := got.Kind == want.Kind && got.Expires == want.Expires && string(got.Data) == string(want.Data)
			if found && !same {
				t.Fatalf("key %s is %v, want %v", key, got, want)
			}
			switch i := rng.IntN(len(points)); rng.IntN(9) {
			case 0:
				points, models = append(points, tx.Savepoint()), append(models, maps.Clone(model))
			case 1:
				tx.Rollback(points[i])
				points, models, model = points[:i+1], models[:i+1], maps.Clone(models[i])
			case 2:
				if delete(model, key); tx.Delete(key) != found {
					t.Fatalf("deleting key %s does not say %v", key, found)
				}
			case 3:
				if rng.IntN(8) == 0 {
					tx.Flush(0)
					clear(model)
				}
				compareKeys(t, tx, model)
			default:
				model[key] = keyspace.Value{Kind: byte(rng.IntN(64)), Data: []byte(strings.Repeat(key, rng.IntN(300))),
					Expires: []int64{0, now/ms - 2 + rng.Int64N(20), 1<<63 - 1}[rng.IntN(3)]}
				tx.Set(key, model[key])
			}
		}
		return nil
	}, false)
	for range 1000 {
		time.Sleep(time.Duration(rng.Int64N(3 * ms)))
		if _, committed := s.Handle(nil, nil); !committed {
			t.Fatal("a node alone has not committed")
		}
	}
}

func compareKeys(t *testing.T, tx keyspace.Tx, model map[string]keyspace.Value) {
	want, got := map[string]byte{}, map[string]byte{}
	for key, v := range model {
		if v.Expires == 0 || v.Expires >= tx.Now()/int64(time.Millisecond) {
			want[key] = v.Kind
		}
	}
	visits := 0
	visit := func(key string, kind byte) {
		got[key] = kind
		visits++
	}
	for cursor := tx.Scan(0, 3, visit); cursor != 0; {
		cursor = tx.Scan(cursor, 3, visit)
	}
	if !maps.Equal(got, want) {
		t.Fatalf("a scan finds %v, want %v", got, want)
	}
	expect.Equal(t, "visits", visits, len(want))
	expect.Equal(t, "size", tx.Size(), len(want))
}
