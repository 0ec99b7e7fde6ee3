package httpapi

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/web/fields"
)

const (
	// repeatFor is how long an answer is kept for repeats of its request.
	repeatFor = time.Minute

	// repeatKeyMax bounds an Idempotency-Key, in bytes.
	repeatKeyMax = 255

	// repeatOverhead estimates the bytes of an entry, its channel and its place in the map.
	repeatOverhead = 300
)

// answer is a whole response to a decision. It never changes. body may belong to a pool, so copy it to keep it.
type answer struct {
	status int
	head   *fields.Values
	body   []byte
}

func (a *answer) size() int {
	n := len(a.body)
	for _, v := range a.head {
		n += len(v)
	}
	return n
}

// repeats remembers answers by token and Idempotency-Key. Make it with newRepeats. It is safe for concurrent use.
// Times are durations since an epoch of the caller's choice, and must not go back.
//
// An entry is in flight until its first request is answered. When the memory is full, the token that holds the most
// loses its oldest answer. So one caller's flood does not make another caller pay twice.
type repeats struct {
	maxEntries, maxBytes int

	mu       sync.Mutex
	entries  map[repeatID]*repeat
	answered map[string]*answerList // by token; no list is empty
	bytes    int                    // of answered entries

	evicted atomic.Uint64 // answers dropped before their time, since the last warning
}

// repeatID names a request. It includes the path, so that a take and the charge after it may have the same key.
type repeatID struct {
	token, path, key string // token is the token's name, or empty at a node without tokens
}

// answerList holds the answered entries of one token. All live equally long, so the first expires first.
type answerList struct {
	first, last *repeat
	bytes       int
}

type repeat struct {
	id      repeatID
	digest  uint64        // hash of the request, to tell another request with the same key
	done    chan struct{} // closed once answered or given up
	answer  *answer       // valid after done; nil: given up, nothing was charged
	expires time.Duration
	size    int
	next    *repeat
}

// repeatAction says how to handle a request with an Idempotency-Key.
type repeatAction uint8

const (
	lead     repeatAction = iota // decide, then call finish
	follow                       // wait for done, then use the answer or begin again
	conflict                     // refuse: the key belongs to another request
	crowded                      // refuse: too many first requests are in flight
)

func newRepeats(entries, bytes int) *repeats {
	return &repeats{
		maxEntries: entries, maxBytes: bytes,
		entries: map[repeatID]*repeat{}, answered: map[string]*answerList{},
	}
}

// begin finds or makes the entry of a key.
func (m *repeats) begin(now time.Duration, id repeatID, digest uint64) (*repeat, repeatAction) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expire(now)
	if e := m.entries[id]; e != nil {
		if e.digest != digest {
			return nil, conflict
		}
		return e, follow
	}
	for len(m.entries) >= m.maxEntries {
		if len(m.answered) == 0 {
			return nil, crowded
		}
		m.evict()
	}
	e := &repeat{id: id, digest: digest, done: make(chan struct{})}
	m.entries[id] = e
	return e, lead
}

// finish stores the answer of an entry for a minute, and wakes the waiting repeats. If a is nil, they begin again.
func (m *repeats) finish(now time.Duration, e *repeat, a *answer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer close(e.done)
	if a == nil {
		delete(m.entries, e.id)
		return
	}
	e.answer = a
	e.expires = now + repeatFor
	e.size = repeatOverhead + len(e.id.path) + len(e.id.key) + a.size()
	l := m.answered[e.id.token]
	if l == nil {
		l = &answerList{first: e}
		m.answered[e.id.token] = l
	} else {
		l.last.next = e
	}
	l.last = e
	l.bytes += e.size
	m.bytes += e.size
	m.expire(now)
	for m.bytes > m.maxBytes {
		m.evict()
	}
}

func (m *repeats) expire(now time.Duration) {
	for _, l := range m.answered {
		for l.first != nil && l.first.expires <= now {
			m.dropFirst(l)
		}
	}
}

// evict drops the oldest answer of the token that holds the most memory.
func (m *repeats) evict() {
	var largest *answerList
	for _, l := range m.answered {
		if largest == nil || l.bytes > largest.bytes {
			largest = l
		}
	}
	m.evicted.Add(1)
	m.dropFirst(largest)
}

func (m *repeats) dropFirst(l *answerList) {
	e := l.first
	l.first = e.next
	if l.first == nil {
		delete(m.answered, e.id.token)
	}
	e.next = nil // a follower may still hold e; it must not hold the list
	l.bytes -= e.size
	m.bytes -= e.size
	delete(m.entries, e.id)
}

// repeatKey returns the Idempotency-Key of a request, ok false if it has none.
func repeatKey(head http.Header) (key string, ok bool, p *problem) {
	keys := head["Idempotency-Key"]
	if len(keys) == 0 {
		return "", false, nil
	}
	if len(keys) > 1 || keys[0] == "" || len(keys[0]) > repeatKeyMax {
		return "", false, badRepeatKey()
	}
	return keys[0], true, nil
}

func badRepeatKey() *problem {
	p := badField("Idempotency-Key",
		"Idempotency-Key must appear once and have 1 to %d bytes; use a random UUID for each request.", repeatKeyMax)
	p.slug = "bad-idempotency-key"
	return p
}
