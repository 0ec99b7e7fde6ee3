package advise

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"os"
)

const (
	partCount = 256
	chunkSize = 32 << 10

	// usersAtOnce bounds the users in memory. A part with more users is read in several rounds.
	usersAtOnce = 20_000
)

// event is a request, as far as the advice needs it.
type event struct {
	at      int64  // nanoseconds since the Unix epoch
	account uint32 // a hash; 0: none
	key     []byte // at most maxText bytes
	failed  []byte // the path of a request that failed, else empty; at most maxText bytes
}

// maxText is the most bytes of a key or a path. The length must fit in one byte.
const maxText = 200

// eventHeader is the size of an encoded event without its two texts.
const eventHeader = 14

func (e *event) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(e.at))
	b = binary.LittleEndian.AppendUint32(b, e.account)
	b = append(b, byte(len(e.key)), byte(len(e.failed)))
	b = append(b, e.key...)
	return append(b, e.failed...)
}

// decode reads the first event of b. The texts of the event point into b.
func (e *event) decode(b []byte) (rest []byte) {
	e.at = int64(binary.LittleEndian.Uint64(b))
	e.account = binary.LittleEndian.Uint32(b[8:])
	keyEnd := eventHeader + int(b[12])
	end := keyEnd + int(b[13])
	e.key = b[eventHeader:keyEnd]
	e.failed = b[keyEnd:end]
	return b[end:]
}

// spool stores events in a temporary file. All events of a key are in one part, in arrival order, so the parts can be
// processed one at a time, as in a partitioned hash join.
type spool struct {
	file    *os.File
	size    int64
	seed    maphash.Seed
	parts   [partCount]part
	maxLive int // users in memory at once
}

// part is a sequence of events: first the chunks in the file, then the tail in memory.
type part struct {
	chunks []chunk
	tail   []byte
}

type chunk struct{ offset, size int64 }

func newSpool(maxLive int) (*spool, error) {
	file, err := os.CreateTemp("", "jatah-advise-")
	if err != nil {
		return nil, spoolError(err)
	}
	// The file holds addresses and accounts, so it must not outlive a killed process. Windows removes it only in close.
	_ = os.Remove(file.Name())
	return &spool{file: file, seed: maphash.MakeSeed(), maxLive: maxLive}, nil
}

func (s *spool) close() {
	_ = s.file.Close()
	_ = os.Remove(s.file.Name())
}

func spoolError(err error) error {
	return fmt.Errorf("the replay needs a temporary file; set TMPDIR to a directory with free space: %w", err)
}

func (s *spool) partOf(key []byte) *part {
	return &s.parts[maphash.Bytes(s.seed, key)%partCount]
}

func (s *spool) add(p *part, e *event) error {
	if len(p.tail)+eventHeader+2*maxText > chunkSize {
		if _, err := s.file.WriteAt(p.tail, s.size); err != nil {
			return spoolError(err)
		}
		p.chunks = append(p.chunks, chunk{s.size, int64(len(p.tail))})
		s.size += int64(len(p.tail))
		p.tail = p.tail[:0]
	}
	p.tail = e.appendTo(p.tail)
	return nil
}

// read calls each for the events of a part. An event is valid only during its call.
func (s *spool) read(p *part, each func(*event) error) error {
	var e event
	decodeAll := func(b []byte) (err error) {
		for len(b) > 0 && err == nil {
			b = e.decode(b)
			err = each(&e)
		}
		return err
	}
	buffer := make([]byte, chunkSize)
	for _, c := range p.chunks {
		if _, err := s.file.ReadAt(buffer[:c.size], c.offset); err != nil {
			return spoolError(err)
		}
		if err := decodeAll(buffer[:c.size]); err != nil {
			return err
		}
	}
	return decodeAll(p.tail)
}

// eachUser makes a zero T for each key, calls add with each event of the key in order, and then calls done.
// The order of the users is random.
func eachUser[T any](s *spool, add func(*T, *event), done func(key string, user *T)) error {
	users := make(map[string]*T)
	for i := range s.parts {
		for p := &s.parts[i]; len(p.tail) > 0; {
			later := new(part) // the events of users for whom this round has no capacity
			err := s.read(p, func(e *event) error {
				u := users[string(e.key)]
				if u == nil && len(users) == s.maxLive {
					return s.add(later, e)
				}
				if u == nil {
					u = new(T)
					users[string(e.key)] = u
				}
				add(u, e)
				return nil
			})
			if err != nil {
				return err
			}
			for key, u := range users {
				done(key, u)
			}
			clear(users)
			p = later
		}
	}
	return nil
}
