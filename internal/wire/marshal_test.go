package wire

import (
	"bytes"
	"reflect"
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

func TestFieldsOfLaterVersionsAreSkipped(t *testing.T) {
	more := map[string]any{"x": []any{1, nil, 2.5, []byte("b")}}
	b := Marshal([]any{[]any{[]any{"a", -7, []byte("d"), more, "s"}, item{Name: "b"}}, true, more})
	want := message{[]item{{"a", -7, []byte("d")}, {Name: "b"}}, true}
	var got message
	if err := Unmarshal(b, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	for n := range b {
		if Unmarshal(b[:n], new(message)) == nil {
			t.Errorf("%d of %d bytes pass", n, len(b))
		}
	}
	if Unmarshal([]byte{0x91, 0x90, 0xc3}, new(message)) == nil {
		t.Error("a struct with too few fields passes")
	}
}

func TestTaggedFieldsAreLeftOut(t *testing.T) {
	type tagged struct {
		First   int
		Derived int `msgpack:"-"`
		Last    int
	}
	b := Marshal(tagged{1, 2, 3})
	if want := Marshal([]int{1, 3}); !bytes.Equal(b, want) {
		t.Errorf("wrote %x, want %x", b, want)
	}
	var got tagged
	if err := Unmarshal(b, &got); err != nil || got != (tagged{1, 0, 3}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func FuzzUnmarshal(f *testing.F) {
	f.Add(Marshal(message{Items: []item{{"a", 1, []byte("d")}}}))
	f.Add([]byte{0x92, 0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Add(append([]byte{0x93, 0x90, 0xc3}, bytes.Repeat([]byte{0x91}, 1000)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var got, again message
		if Unmarshal(b, &got) != nil {
			return
		}
		if err := Unmarshal(Marshal(got), &again); err != nil || !reflect.DeepEqual(got, again) {
			t.Errorf("%+v came back as %+v, %v", got, again, err)
		}
	})
}
