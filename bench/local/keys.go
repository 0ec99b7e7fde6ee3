package local

import (
	"math/bits"
	"math/rand/v2"
	"strconv"
)

// keyOf is the i-th of all keys.
func keyOf(i int) string { return "user:" + strconv.Itoa(i) }

// draws is a repeating sequence of keys. It has no pointers, so it costs the garbage collector nothing.
type draws struct {
	text string
	ends []uint32 // of each key in text; the first is 0
	mask int      // the number of draws, less one
}

// draw makes a fixed sequence from the first n keys. The sequence has at least 2n entries.
func draw(n int) *draws {
	count := max(1<<bits.Len(uint(2*n-1)), 1<<14)
	r := rand.New(rand.NewPCG(1, 2))
	text := make([]byte, 0, count*(len("user:")+len(strconv.Itoa(n))))
	d := &draws{ends: make([]uint32, 1, count+1), mask: count - 1}
	for range count {
		text = strconv.AppendInt(append(text, "user:"...), int64(r.IntN(n)), 10)
		d.ends = append(d.ends, uint32(len(text)))
	}
	d.text = string(text)
	return d
}

// at is the i-th key of the sequence.
func (d *draws) at(i int) string {
	i &= d.mask
	return d.text[d.ends[i]:d.ends[i+1]]
}
