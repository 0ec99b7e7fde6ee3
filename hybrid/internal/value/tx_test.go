package value

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/keyspace"
	"github.com/jatah-io/jatah/internal/wire"
)

func testOwner(now *int64, p keyspace.Program) *Owner {
	return NewOwner(Config{Store: replica.New(replica.Config{Partitions: 1}), Partitions: 1, Program: p,
		Now: func() int64 { return *now }, CreditTTL: 500 * ms,
		Room: func(_, _, _ int, _ int64) bool { return true }, Throttled: func(string, bool) bool { return false }})
}

func TestTransactionsAgreeWithAMap(t *testing.T) {
	rng, now, twin := rand.New(rand.NewPCG(1, 2)), int64(1e18), map[string]keyspace.Value{}
	o := testOwner(&now, func(tx keyspace.Tx, _, _ []byte) []byte {
		points, twins := []int{tx.Savepoint()}, []map[string]keyspace.Value{maps.Clone(twin)}
		for range rng.IntN(60) {
			key := fmt.Sprint(rng.IntN(20))
			want, found := twin[key]
			found = found && (want.Expires == 0 || want.Expires >= now/ms)
			got, ok := tx.Get(key)
			if same := got.Kind == want.Kind && got.Expires == want.Expires; ok != found ||
				ok && (!same || string(got.Data) != string(want.Data)) {
				t.Fatalf("key %s is %v, %v; want %v, %v", key, got, ok, want, found)
			}
			switch i := rng.IntN(len(points)); rng.IntN(8) {
			case 0:
				points, twins = append(points, tx.Savepoint()), append(twins, maps.Clone(twin))
			case 1:
				tx.Rollback(points[i])
				points, twins, twin = points[:i+1], twins[:i+1], maps.Clone(twins[i])
			case 2:
				if delete(twin, key); tx.Delete(key) != found {
					t.Fatalf("deleting key %s does not say %v", key, found)
				}
			default:
				twin[key] = keyspace.Value{Kind: byte(rng.IntN(64)), Data: []byte(strings.Repeat(key, rng.IntN(300))),
					Expires: []int64{0, now/ms - 2 + rng.Int64N(20), 1<<63 - 1}[rng.IntN(3)]}
				tx.Set(key, twin[key])
			}
		}
		return nil
	})
	for range 1000 {
		now += rng.Int64N(3 * ms)
		o.Run(1, &Request{Body: []byte("x")}, new(Reply))
	}
}

// No bytes in a request or in a record may stop a node.
func FuzzRequestsAndRecords(f *testing.F) {
	now, inc := int64(1e18), keyspace.Increment{Key: "k", N: 1, Bound: 100, Window: 1e9}
	var w wire.Writer
	(&Request{Body: []byte("x"), Busy: inc, Want: 10, Spent: []Spent{{1, 2}}}).Write(&w)
	s := state{exists: true, bound: 100, grants: []grant{{1, 1, 5, now}}}
	s.Data, s.Expires = []byte("7"), now/ms+10
	f.Add(w.Bytes(), s.encode(nil, now))
	o := testOwner(&now, func(tx keyspace.Tx, _, _ []byte) []byte {
		tx.AddBesideCredit(inc)
		tx.Get("k")
		return nil
	})
	f.Fuzz(func(_ *testing.T, request, data []byte) {
		var in wire.Reader
		var r Request
		in.Reset(request)
		if r.Read(&in); in.Err() == nil && len(data) > 0 { // a store takes no record without data
			p, _ := o.cfg.Store.Lock(0, now)
			p.Put(&replica.Record{Table: Table, Key: "k", Updated: now, Expires: now + ms, Data: data}, true)
			p.Unlock()
			o.Run(1, &r, new(Reply))
		}
	})
}
