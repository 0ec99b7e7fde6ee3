package golden

import (
	"bytes"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

type pair struct{ A, B int }

type parcel struct {
	List []pair
	Blob []byte
}

func TestOnlyFieldsAtTheEndOfAGroupMayBeAdded(t *testing.T) {
	pack := func(inList pair, inBlob any) []byte {
		return wire.Marshal(parcel{[]pair{inList}, wire.Marshal(inBlob)})
	}
	old := pack(pair{1, 2}, pair{3, 4})
	later := Later(old)
	if added := bytes.Count(later, laterFields); added != 3 {
		t.Errorf("%d of 3 groups have got fields: %+q", added, later)
	}
	for name, c := range map[string]struct {
		now  []byte
		want bool
	}{
		"the same":          {old, true},
		"added everywhere":  {later, true},
		"swapped in a list": {pack(pair{2, 1}, pair{3, 4}), false},
		"put in front":      {pack(pair{1, 2}, struct{ X, A, B int }{0, 3, 4}), false},
		"removed":           {pack(pair{1, 2}, struct{ A int }{3}), false},
		"another type":      {pack(pair{1, 2}, struct{ A, B float64 }{3, 4}), false},
		"outside of groups": {append(bytes.Clone(old), 0), false},
		"nothing":           {nil, false},
	} {
		expect.Equal(t, name, extends(c.now, old), c.want)
	}
}
