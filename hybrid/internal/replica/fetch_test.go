package replica

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/golden"
)

// midHandoff is a trio in which c has just become the owner, and a its backup. The handoff waits for trio.run.
// Fetches get their replies at once. The key "0" has a record.
func midHandoff(t *testing.T) *trio {
	c := newTrio(t)
	c.put("a", 1, "x")
	c.settle()
	c.change("c", "a", "")
	c.stores["c"].cfg.Send = func(to string, msg []byte, _ bool, done func([]byte)) {
		if msg[0] == KindFetch {
			done(c.serveFetch(to, msg))
		}
	}
	return c
}

func (c *trio) serveFetch(store string, msg []byte) (reply []byte) {
	var in wire.Reader
	in.Reset(msg[1:])
	return c.stores[store].ServeFetch(c.now, &in)
}

// fetch lets c fetch a key of the first partition, and reports whether c may decide for it then.
func (c *trio) fetch(key string, confirmed bool) bool {
	s := c.stores["c"]
	s.Fetch(c.now, 0, "sets", key)
	p, _ := s.Lock(0, c.now)
	defer p.Unlock()
	return s.DecidesEarly(p, c.now, "sets", key, confirmed)
}

func TestWhenANewOwnerDecidesEarly(t *testing.T) {
	unknownFile := &restored{Snapshot: Snapshot{history: history{{cluster: 9, from: 1, to: position{1, 1}}}}}
	for name, test := range map[string]struct {
		change          func(former, next *Store)
		confirmed, want bool
	}{
		"ordinary":              {func(_, _ *Store) {}, true, true},
		"former has old view":   {func(a, _ *Store) { a.parts[0].view.Epoch-- }, false, false},
		"former lacks changes":  {func(a, _ *Store) { a.parts[0].handoff = handoffStale }, false, false},
		"former has handed off": {func(a, _ *Store) { a.parts[0].handoffDone() }, false, false},
		"no lease":              {func(_, c *Store) { c.SetLease(0) }, false, false},
		"file with news":        {func(_, c *Store) { c.parts[0].restored = []*restored{unknownFile} }, false, true},
		"other backup":          {func(_, c *Store) { c.sendAllTo(&c.parts[0], MemberID{Name: "b"}) }, false, true},
		"other backup confirms": {func(_, c *Store) { c.sendAllTo(&c.parts[0], MemberID{Name: "b"}) }, true, false},
	} {
		for _, key := range []string{"0", "without a record"} {
			c := midHandoff(t)
			test.change(c.stores["a"], c.stores["c"])
			if got := c.fetch(key, test.confirmed); got != test.want {
				t.Errorf("%s, key %q: got %v, want %v", name, key, got, test.want)
			}
		}
	}
}

// The new owner has released the last permit of a key, and forgotten it. Then the handoff brings the old record.
func TestAHandoffDoesNotBringAFetchedKeyBack(t *testing.T) {
	c := midHandoff(t)
	c.fetch("0", false)
	p := &c.stores["c"].parts[0]
	p.Delete("sets", "0")
	for i := 0; i < 100 && p.state != open; i++ {
		c.run(1)
	}
	if back := p.Get("sets", "0", new(Record)); back || p.state != open {
		t.Errorf("the key is back: %v; the partition is open: %v", back, p.state == open)
	}
}

// withFile returns the first partition of c in midHandoff, with a snapshot that has the data for the key "0", or no
// record if data is empty. The snapshot has changes of another cluster, and those of the source if it has seen them.
func (c *trio) withFile(data string, hasSeenSource bool) *Partition {
	e, h := newUnboundedEncoder(c.now), history{{cluster: 9, from: 1, since: c.now, until: c.now}}
	if data != "" {
		e.record(&Record{Table: "sets", Key: "0", Meter: "letters", Updated: c.now, Expires: 2 * hour, Data: []byte(data)})
	}
	if hasSeenSource {
		h = h.with(c.stores["a"].parts[0].history...)
	}
	c.stores["c"].RestoreSnapshot(c.now, Snapshot{history: h, at: c.now, records: e.Bytes()})
	return &c.stores["c"].parts[0]
}

// mergeAfterHandoff lets the handoff of a partition of c end, and c merge its snapshot.
func (c *trio) mergeAfterHandoff(p *Partition) {
	for i := 0; i < 100 && p.state != restoring; i++ {
		c.run(1)
	}
	c.stores["c"].MoveSnapshots(c.now)
}

// A fetched key gets the record that the merge of the whole snapshot would have given it.
func TestAFetchMergesTheRecordOfAFile(t *testing.T) {
	for _, test := range []struct {
		saved, want   string
		hasSeenSource bool
	}{{"", "x", false}, {"y", "xy", false}, {"", Tombstone, true}, {"y", "y", true}} {
		for _, fetches := range []bool{false, true} {
			c := midHandoff(t)
			p := c.withFile(test.saved, test.hasSeenSource)
			if fetches {
				expect.Equal(t, "decides early", c.fetch("0", false), true)
			} else {
				c.mergeAfterHandoff(p)
			}
			var r Record
			p.Get("sets", "0", &r)
			expect.Equal(t, fmt.Sprintf("record of %+v, fetched: %v", test, fetches), string(r.Data), test.want)
		}
	}
}

// After a new view, the owner fetches a key again. Its file must not replace what it has changed since the first time.
func TestASecondFetchKeepsAnEarlyChange(t *testing.T) {
	c := midHandoff(t)
	p := c.withFile("y", true)
	c.fetch("0", false)
	c.now = c.now.Add(time.Second)
	p.Put(&Record{Table: "sets", Key: "0", Meter: "letters", Updated: c.now, Expires: 2 * hour, Data: []byte("yz")}, true)
	c.change("c", "a", "")
	c.stores["c"].cfg.Contents = newerLetters{}
	expect.Equal(t, "decides early", c.fetch("0", false), true)
	var r Record
	p.Get("sets", "0", &r)
	expect.Equal(t, "record", string(r.Data), "xyz")
}

// newerLetters is like letters, but a merged record keeps the later time of change, as that of a limit does.
type newerLetters struct{ letters }

func (l newerLetters) Merge(now clock.Instant, mine, theirs *Record) *Record {
	both := l.letters.Merge(now, mine, theirs)
	both.Updated = max(mine.Updated, theirs.Updated)
	return both
}

// The new owner has forgotten a key that it had from its file. Then it merges the rest of the file.
func TestAFileDoesNotBringAFetchedKeyBack(t *testing.T) {
	c := midHandoff(t)
	p := c.withFile("y", false)
	c.fetch("0", false)
	p.Delete("sets", "0")
	c.mergeAfterHandoff(p)
	if back := p.Get("sets", "0", new(Record)); back || p.state != open {
		t.Errorf("the key is back: %v; the partition is open: %v", back, p.state == open)
	}
}

func TestFetchedKeysHaveABound(t *testing.T) {
	c := midHandoff(t)
	for i := range maxFetched + 1 {
		if got, want := c.fetch(fmt.Sprint(i), false), i < maxFetched; got != want {
			t.Fatalf("key %d: got %v, want %v", i, got, want)
		}
	}
}

func TestGoldenOfAFetch(t *testing.T) {
	c := midHandoff(t)
	var request []byte
	c.stores["c"].cfg.Send = func(_ string, msg []byte, _ bool, _ func([]byte)) {
		request = bytes.Clone(msg)
	}
	c.fetch("0", false)
	golden.Both(t, "fetch", request, true, func(b []byte) (bool, error) { return c.serveFetch("a", b) != nil, nil })
	golden.Both(t, "fetched", c.serveFetch("a", request), *keptRecord("0"), func(b []byte) (Record, error) {
		f, ok := c.stores["c"].readFetched(c.now, "a", b)
		if !ok || f.record == nil {
			return Record{}, fmt.Errorf("no record in %+q", b)
		}
		return *f.record, nil
	})
}

// The partitions move on to b before their handoff to c has ended. b gets the records of a, but not yet those of c.
// c may have decided for a key of the first partition, so b must wait there.
func TestTheNextOwnerWaitsForEarlyDecisions(t *testing.T) {
	c := midHandoff(t)
	c.fetch("0", false)
	c.change("b", "a", "")
	c.run(100)
	b, view := c.stores["b"], ViewID{1, c.epoch}
	if got := b.OpenPartitions(c.now, view, true, false, time.Hour); got.Closed != 1 || b.parts[0].state == open {
		t.Errorf("%d partitions are closed, want only the first one", got.Closed)
	}
	b.OpenPartitions(c.now, view, true, true, time.Hour)
	if p := &b.parts[0]; p.state != open || p.LostAt() != 0 {
		t.Errorf("after all handoffs, open is %v, and records were lost at %d", p.state == open, p.LostAt())
	}
}

// The former owner has counted in another cluster between two views. Its next handoff must not skip a fetched key.
// The test looks as soon as the partition opens, because a retried message would bring the record later.
func TestANewViewForgetsTheFetchedKeys(t *testing.T) {
	c := midHandoff(t)
	if !c.fetch("0", false) {
		t.Fatal("the key was not fetched")
	}
	c.put("a", 1, "xy")
	c.change("c", "a", "")
	p := &c.stores["c"].parts[0]
	for i := 0; i < 100 && p.state != open; i++ {
		c.run(1)
	}
	var r Record
	p.Get("sets", "0", &r)
	if string(r.Data) != "xy" || p.state != open {
		t.Errorf("the key has %q, want \"xy\"; the partition is open: %v", r.Data, p.state == open)
	}
}

// The former owner is the backup too. Hot keys could keep a handoff that echoes them from ever ending.
func TestAHandoffDoesNotEchoTheOwnersChanges(t *testing.T) {
	c := midHandoff(t)
	a := c.stores["a"]
	p := &a.parts[0]
	p.Collect(func(*Record) bool { return true })
	a.put(p, c.now, &Record{Table: "sets", Key: "hot", Meter: "letters", Updated: hour, Expires: 2 * hour,
		Data: []byte("y")}, new(Record))
	if stored := p.Get("sets", "hot", new(Record)); !stored || p.Unsent() {
		t.Errorf("the record is stored: %v; it is to be sent back: %v", stored, p.Unsent())
	}
}
