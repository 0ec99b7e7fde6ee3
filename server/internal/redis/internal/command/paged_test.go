package command

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace/keyspacetest"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// do runs a command that must not fail. It returns the items of an array, or else the one reply, as texts.
func do(t testing.TB, tx keyspace.Tx, args ...any) (texts []string) {
	t.Helper()
	var w resp.Writer
	line := words(fmt.Sprintln(args...))
	Lookup(line[0]).Run(tx, line, &w)
	reply, _, _ := resp.ParseReply(w.Buf)
	items := []resp.Reply{reply}
	switch reply.Type {
	case '-':
		t.Fatalf("%.80s: got %s, want no error", fmt.Sprintln(args...), reply.Text)
	case '*':
		items = reply.Items
	}
	for _, item := range items {
		if item.Type == ':' {
			item.Text = fmt.Append(nil, item.Int)
		}
		texts = append(texts, string(item.Text))
	}
	return texts
}

// model is a list or a sorted set in a plain slice. It changes the key k of a transaction in the same way.
type model struct {
	*rand.Rand
	t       *testing.T
	tx      *keyspacetest.Tx
	sorted  bool
	entries []scored
	names   int
}

type scored struct {
	name  string
	score int
}

func newModel(t *testing.T, seed uint64) *model {
	return &model{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, tx: new(keyspacetest.Tx), sorted: seed%2 == 0}
}

func (w *model) do(args ...any) []string { return do(w.t, w.tx, args...) }

func (w *model) newName() string {
	w.names++
	return fmt.Sprint(w.names, strings.Repeat("x", w.IntN(300)))
}

func (w *model) removeName(name string) {
	w.entries = slices.DeleteFunc(w.entries, func(e scored) bool { return e.name == name })
}

func (w *model) add(e scored) {
	switch {
	case w.sorted:
		w.do("ZADD k", e.score, e.name)
		w.removeName(e.name)
		i, _ := slices.BinarySearchFunc(w.entries, e, func(a, b scored) int {
			return cmp.Or(a.score-b.score, strings.Compare(a.name, b.name))
		})
		w.entries = slices.Insert(w.entries, i, e)
	case e.score%2 == 0:
		w.do("LPUSH k", e.name)
		w.entries = slices.Insert(w.entries, 0, e)
	default:
		w.do("RPUSH k", e.name)
		w.entries = append(w.entries, e)
	}
}

func (w *model) grow(n int) {
	for range n {
		w.add(scored{w.newName(), w.IntN(50)})
	}
}

// change makes one change, which removes at most so many entries.
func (w *model) change(most int) {
	if len(w.entries) == 0 || w.IntN(2) == 0 {
		w.grow(1)
		return
	}
	i := w.IntN(len(w.entries))
	name := w.entries[i].name
	n := min(1+w.IntN(most), len(w.entries)-i)
	switch kind := w.IntN(3); {
	case w.sorted && kind == 0:
		w.add(scored{name, w.IntN(50)})
	case w.sorted && kind == 1:
		w.do("ZREM k", name)
		w.removeName(name)
	case w.sorted:
		w.do("ZREMRANGEBYRANK k", i, i+n-1)
		w.entries = slices.Delete(w.entries, i, i+n)
	case kind == 0:
		w.entries[i].name = w.newName()
		w.do("LSET k", i, w.entries[i].name)
	case kind == 1:
		w.do("LREM k", w.IntN(3)-1, name)
		w.removeName(name)
	default:
		w.do("LTRIM k", n/2, -1-(n-n/2))
		w.entries = w.entries[n/2 : len(w.entries)-(n-n/2)]
	}
}

func (w *model) want() (names []string) {
	for _, e := range w.entries {
		names = append(names, e.name)
	}
	return names
}

// stored returns the names in the transaction. It checks that the other commands agree with them.
func (w *model) stored() []string {
	read, count := "LRANGE", "LLEN"
	if w.sorted {
		read, count = "ZRANGE", "ZCARD"
		for _, e := range w.entries { // so that each page of names is read
			w.do("ZSCORE k", e.name)
		}
	}
	names := w.do(read, "k 0 -1")
	if n := w.do(count, "k")[0]; n != fmt.Sprint(len(names)) {
		w.t.Fatalf("%s says %s, but %s has %d entries", count, n, read, len(names))
	}
	for i, name := range names {
		if w.sorted && w.do("ZRANK k", name)[0] != fmt.Sprint(i) {
			w.t.Fatalf("%.10s does not have the rank %d", name, i)
		}
	}
	return names
}

// pages returns how many pages the head lists, and how many parts of its generation are stored.
func pages(tx *keyspacetest.Tx, kind byte) (listed, stored int) {
	s := (&call{tx: tx, key: "k"}).open(kind)
	for part := range s.lastPart {
		if len(tx.GetPart("k", s.part(part+1))) > 0 {
			stored++
		}
	}
	if s.generation == 0 {
		return 0, stored
	}
	return len(s.ranks.pages) + len(s.names.pages), stored
}

func TestPagesAgreeWithASlice(t *testing.T) {
	for seed := range scale.Pick[uint64](2, 6) {
		w := newModel(t, seed)
		for round := range 6 {
			w.grow(w.IntN(400))
			for range 100 {
				w.change([]int{3, 400}[round%2])
			}
			w.do("RPUSH other x")
			w.grow(1)
			w.do("RENAME k other")
			w.do("RENAMENX other k")
			for range 50 {
				w.change(3)
			}
			if !slices.Equal(w.stored(), w.want()) {
				t.Fatalf("seed %d, round %d: the entries differ", seed, round)
			}
			if listed, stored := pages(w.tx, kindOf(w.tx.Values["k"])); listed != stored {
				t.Fatalf("seed %d: the head lists %d pages, but %d are stored", seed, listed, stored)
			}
		}
	}
}

// A backup has all new parts of the last tick, and any of its other changes.
func TestATornValueLosesOnlyTheLastTick(t *testing.T) {
	for seed := range scale.Pick[uint64](24, 60) {
		w := newModel(t, seed)
		w.grow([]int{20, 150, 300}[seed%3])
		old, before := maps.Clone(w.tx.Values), w.want()
		mayExist := slices.Clone(before)
		for range 1 + w.IntN(60) {
			w.change(5)
			mayExist = append(mayExist, w.want()...)
		}
		after := w.want()
		for _, key := range slices.Sorted(maps.Keys(old)) {
			if w.IntN(2) == 0 {
				w.tx.Values[key] = old[key]
			}
		}

		got := w.stored()
		untouched := func(name string) bool { return slices.Contains(before, name) && slices.Contains(after, name) }
		for _, name := range before {
			if untouched(name) && !slices.Contains(got, name) {
				t.Fatalf("seed %d: %.10s is lost", seed, name)
			}
		}
		for i, name := range got {
			if !slices.Contains(mayExist, name) || slices.Index(got, name) != i {
				t.Fatalf("seed %d: %.10s is invented, or there twice", seed, name)
			}
		}
		touched := func(name string) bool { return !untouched(name) }
		if !w.sorted && !slices.Equal(slices.DeleteFunc(got, touched), slices.DeleteFunc(slices.Clone(after), touched)) {
			t.Fatalf("seed %d: the order has changed", seed)
		}
	}
}

func TestAValueWithLostPartsStaysUsable(t *testing.T) {
	for seed := range uint64(8) {
		w := newModel(t, seed)
		w.grow(200)
		for _, key := range slices.Sorted(maps.Keys(w.tx.Values)) {
			if key != "k" && w.IntN(4) <= int(seed/2) {
				delete(w.tx.Values, key)
			}
		}
		left := len(w.stored())
		w.grow(10)
		if n := len(w.stored()); n != left+10 {
			t.Errorf("seed %d: %d entries and 10 more are %d", seed, left, n)
		}
	}
}

// sliding is a sliding log with one entry for each time. The members are in no order.
type sliding struct {
	keyspacetest.Tx
	size, now int
	changed   map[keyspace.Part]int // bytes of each record that a request has changed; the zero Part is the head
}

func newSliding(t testing.TB, size int) *sliding {
	s := &sliding{size: size, changed: map[keyspace.Part]int{}}
	var line []byte
	for ; s.now < size; s.now++ {
		line = fmt.Appendf(line, " %d %s", s.now, s.member())
	}
	do(t, s, "ZADD k", string(line))
	do(t, s, "RPUSH list", strings.Repeat(" 1700000000.123456", size))
	return s
}

func (s *sliding) member() string { return fmt.Sprintf("%020d", uint64(s.now)*0x9e3779b97f4a7c15) }

func (s *sliding) Set(key string, v keyspace.Value) bool {
	s.changed[keyspace.Part{}] = len(v.Data)
	return s.Tx.Set(key, v)
}

func (s *sliding) SetPart(key string, part keyspace.Part, data []byte) bool {
	s.changed[part] = len(data)
	return s.Tx.SetPart(key, part, data)
}

var logRequests = map[string]func(*sliding) string{
	"sorted set": func(s *sliding) string {
		return fmt.Sprintf("ZREMRANGEBYSCORE k -inf %d;ZADD k %d %s;ZCARD k;ZRANGE k 0 0 WITHSCORES;EXPIRE k 60",
			s.now-s.size, s.now, s.member())
	},
	"list": func(s *sliding) string {
		return fmt.Sprintf("LINDEX list %d;LPUSH list 17%08d.123456;LTRIM list 0 %[1]d;EXPIRE list 60", s.size-1, s.now)
	},
}

// request runs some commands, and returns the bytes that the backup needs afterwards.
func (s *sliding) request(commands string) (bytes int) {
	clear(s.changed)
	w := resp.Writer{Buf: make([]byte, 0, 256)}
	for line := range strings.SplitSeq(commands, ";") {
		args := words(line)
		Lookup(args[0]).Run(s, args, &w)
	}
	s.now++
	s.DropSavepoints()
	for _, n := range s.changed {
		bytes += n
	}
	return bytes
}

func TestALongLogIsChangedInPart(t *testing.T) {
	scale.SkipIfShort(t)
	s := newSliding(t, scale.Pick(40_000, 100_000)) // up to 3 MB in each sequence
	for name, commands := range logRequests {
		s.now = s.size // time that passed with the other log would expire many entries in one request
		for range scale.Pick(60, 300) {
			work := s.Work()
			if bytes := s.request(commands(s)); bytes > 80<<10 || s.Work()-work > 400<<10 {
				t.Fatalf("%s: a request changes %d bytes and reads %d", name, bytes, s.Work()-work)
			}
		}
	}
	expect(t, s, "LLEN list", fmt.Sprint(":", s.size))

	s.Full = true // that must not stop a removal
	expect(t, s, "ZREMRANGEBYRANK k 0 -4", fmt.Sprint(":", s.size-3))
	s.Full = false
	expect(t, s, "ZREMRANGEBYRANK k 0 0", ":1")
	if listed, _ := pages(&s.Tx, sortedSet); listed != 0 {
		t.Errorf("two entries take %d pages", listed)
	}
}

func TestTheBoundOfAList(t *testing.T) {
	tx := new(keyspacetest.Tx)
	element := strings.Repeat("x", 500<<10)
	for range maxPagedBytes / len(element) {
		do(t, tx, "RPUSH k", element)
	}
	expect(t, tx, "RPUSH k "+element, "-ERR the value would be larger than 12582912 bytes...")
	expect(t, tx, "RPUSH other "+element+element, "-ERR the value would be larger than 524288 bytes...")
}

// Earlier versions have stored up to keyspace.MaxValue bytes inline.
func TestALongInlineValueGetsPagesWhenItGrows(t *testing.T) {
	var entries []entry
	for i := range 1000 {
		entries = append(entries, entry{fmt.Append(nil, "m", i), encodeScore(float64(i))})
	}
	tx := &keyspacetest.Tx{Full: true}
	tx.Values = map[string]keyspace.Value{"k": {Kind: sortedSet, Data: appendEntries(nil, entries), Expires: 5000}}
	expect(t, tx, "ZREM k m7", ":1")
	tx.Full = false
	expect(t, tx, "ZADD k 0.5 new", ":1")
	expect(t, tx, "ZRANK k m999", ":999")
	expect(t, tx, "TYPE k", "+zset")
	expect(t, tx, "TTL k", ":5")
	if listed, _ := pages(tx, sortedSet); listed == 0 {
		t.Error("the value is still inline")
	}
}

func BenchmarkLogRequest(b *testing.B) {
	for _, name := range slices.Sorted(maps.Keys(logRequests)) {
		for _, size := range []int{100, 10_000, 100_000} {
			b.Run(fmt.Sprint(name, "/", size), func(b *testing.B) {
				s, bytes := newSliding(b, size), 0
				for b.Loop() {
					bytes += s.request(logRequests[name](s))
				}
				b.ReportMetric(float64(bytes)/float64(b.N), "backup-B/op")
			})
		}
	}
}
