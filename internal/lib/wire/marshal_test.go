package wire

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"
)

type item struct {
	Name string
	Age  time.Duration
	Data []byte
}

type message struct {
	Items []item
	Last  bool
}

// laterItem and laterMessage are item and message with more fields.
type laterItem struct {
	Name  string
	Age   time.Duration
	Data  []byte
	Parts []item
	Note  string
}

type laterMessage struct {
	Items []laterItem
	Last  bool
	Share float64
	Best  item
}

func decodesTo[T any](t *testing.T, b []byte, want T) {
	t.Helper()
	var got T
	if err := Unmarshal(b, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Unmarshal = %+v, %v, want %+v", got, err, want)
	}
}

func TestFieldsOfLaterVersionsAreSkipped(t *testing.T) {
	first := laterItem{"a", -7, []byte("d"), []item{{Name: "x"}}, strings.Repeat("long", 5000)}
	b := Marshal(laterMessage{[]laterItem{first, {Name: "b"}}, true, 2.5, item{Name: "y"}})
	decodesTo(t, b, message{[]item{{"a", -7, []byte("d")}, {Name: "b"}}, true})
	for n := range b {
		if Unmarshal(b[:n], new(message)) == nil {
			t.Errorf("%d of %d bytes pass", n, len(b))
		}
	}
}

func TestFieldsThatAnEarlierVersionLacksAreZero(t *testing.T) {
	b := Marshal(message{[]item{{"a", -7, []byte("d")}, {Name: "b"}}, true})
	decodesTo(t, b, laterMessage{Items: []laterItem{{Name: "a", Age: -7, Data: []byte("d")}, {Name: "b"}}, Last: true})
}

func TestUnknownFieldsArePassedOn(t *testing.T) {
	var passed []struct {
		Name  string
		Later Unknown
	}
	b := Marshal([]item{{"a", -7, []byte("d")}, {Name: "b"}})
	if err := Unmarshal(b, &passed); err != nil || !bytes.Equal(Marshal(passed), b) {
		t.Errorf("%x came back as %x, %v", b, Marshal(passed), err)
	}
}

func TestAListMustHaveItsItems(t *testing.T) {
	var w Writer
	group := w.Begin()
	w.Array(2)
	w.Raw(Marshal(item{Name: "the only one"}))
	w.End(group)
	if Unmarshal(w.Bytes(), new(message)) == nil {
		t.Error("a list that is too short passes")
	}
}

func TestGroupsOfEachSizeEndInTheRightPlace(t *testing.T) {
	for _, size := range []int{0, 1, 124, 125, 126, 127, 128, 16380, 16381, 16384, 1 << 21} {
		var w Writer
		outer := w.Begin()
		inner := w.Begin()
		w.Blob(make([]byte, size))
		w.End(inner)
		w.Uint(7)
		w.End(outer)
		w.Uint(8)

		var r Reader
		r.Reset(w.Bytes())
		rest := r.Begin()
		r.End(r.Begin())
		got := []uint64{r.Uint(), r.Uint()}
		r.End(rest)
		got = append(got, r.Uint())
		if r.Err() != nil || !reflect.DeepEqual(got, []uint64{7, 0, 8}) {
			t.Errorf("%d bytes: %v, %v", size, got, r.Err())
		}
		if r.Uint(); r.Err() == nil {
			t.Errorf("%d bytes: a read beyond the end of the input passes", size)
		}
	}
}

func TestTaggedFieldsAreLeftOut(t *testing.T) {
	type tagged struct {
		First   int
		Derived int `msgpack:"-"`
		Last    int
	}
	b := Marshal(tagged{1, 2, 3})
	if want := Marshal(struct{ A, B int }{1, 3}); !bytes.Equal(b, want) {
		t.Errorf("wrote %x, want %x", b, want)
	}
	decodesTo(t, b, tagged{1, 0, 3})
}

func FuzzUnmarshal(f *testing.F) {
	f.Add(Marshal(message{Items: []item{{"a", 1, []byte("d")}}}))
	f.Add([]byte{GroupCode, 5, 0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Add(append([]byte{GroupCode, 0xe9, 7, 0x91}, bytes.Repeat([]byte{GroupCode}, 1000)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var got message
		if Unmarshal(b, &got) == nil {
			decodesTo(t, Marshal(got), got)
		}
	})
}
