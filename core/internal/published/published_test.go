package published_test

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/model"
)

// These tests cover the encoding in which Publish sends a Limit to the other nodes, and stores it.

// filled sets v to a random value that is not zero. It fails for a new kind of field, so that somebody checks it.
func filled(t *testing.T, rng *rand.Rand, v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *model.Rate:
		*p = bucket.Per(1+rng.Int64N(1000), time.Duration(1+rng.Int64N(100))*time.Second)
		return
	case *time.Time:
		*p = time.Unix(1+rng.Int64N(1<<32), rng.Int64N(1e9))
		return
	case *model.Mode:
		*p = []model.Mode{model.Strict, model.Split}[rng.IntN(2)]
		return
	case *model.Fallback:
		*p = []model.Fallback{model.FallbackWait, model.FallbackDeny, model.FallbackAllow}[rng.IntN(3)]
		return
	}
	switch v.Kind() {
	case reflect.String:
		b := make([]byte, 1+rng.IntN(20)) // keys have any bytes
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		v.SetString(string(b))
	case reflect.Int, reflect.Int64:
		v.SetInt(1 + rng.Int64N(math.MaxInt64-1)>>rng.IntN(60) | 1)
	case reflect.Float64:
		v.SetFloat(1 - rng.Float64())
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Struct:
		for i := range v.NumField() {
			filled(t, rng, v.Field(i))
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1+rng.IntN(3), 4))
		for i := range v.Len() {
			filled(t, rng, v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range 1 + rng.IntN(3) {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			filled(t, rng, key)
			filled(t, rng, value)
			v.SetMapIndex(key, value)
		}
	default:
		t.Fatalf("a definition has a %v, which this test does not know", v.Type())
	}
}

// sameLimit reports whether two encodings mean the same limit. Their bytes may differ in the order of maps.
func sameLimit(a, b []byte) bool {
	x, err1 := published.Decode(a)
	y, err2 := published.Decode(b)
	return err1 == nil && err2 == nil && x.Equal(y)
}

func roundTrip(t *testing.T, seed uint64, l spec.Spec) {
	t.Helper()
	b, err := published.Encode(l)
	if err != nil {
		t.Fatal(err)
	}
	got, err := published.Decode(b)
	if err != nil || !got.Equal(l) {
		t.Errorf("seed %d: Decode = %+v, %v, want %+v", seed, got, err, l)
	}
	if again, _ := published.Encode(got); !bytes.Equal(again, b) {
		t.Errorf("seed %d: equal limits are encoded as %q and as %q", seed, b, again)
	}
}

// Every field of a definition reaches the others, by itself and with all others.
func TestPublishedLimitsKeepAllFields(t *testing.T) {
	seed := scale.FirstSeed()
	rng := rand.New(rand.NewPCG(seed, 0))
	for range scale.Times(20) {
		var l spec.Spec
		filled(t, rng, reflect.ValueOf(&l).Elem())
		roundTrip(t, seed, l)
		v := reflect.ValueOf(&l).Elem()
		for i := range v.NumField() {
			var one spec.Spec
			filled(t, rng, reflect.ValueOf(&one).Elem().Field(i))
			roundTrip(t, seed, one)
		}
	}
	roundTrip(t, seed, spec.Spec{})
}

// Nodes of different versions know the fields by these names. Renaming a field needs a new format. Add new fields to
// this list.
func TestPublishedLimitsKeepTheirNames(t *testing.T) {
	names := func(v any) (ns []string) {
		for f := range reflect.TypeOf(v).Fields() {
			ns = append(ns, f.Name)
		}
		return ns
	}
	for _, c := range []struct {
		of   any
		want string
	}{
		{spec.Spec{}, "Name Rate Rates Burst Algorithm Mode Fallback DryRun Calendar Timezone " +
			"Queue MaxWait BurstRate BurstThreshold BurstTime Plans Overrides MaxLog Parent " +
			"Guaranteed Costs Max TTL"},
		{spec.Quota{}, "Rate Rates Burst Max Guaranteed"},
		{spec.Override{}, "Key Prefix Plan Rate Rates Burst Max Guaranteed Block Until Note"},
	} {
		for _, want := range strings.Fields(c.want) {
			if !slices.Contains(names(c.of), want) {
				t.Errorf("%T has lost the field %s, which published limits use", c.of, want)
			}
		}
	}
	b, err := published.Encode(spec.Spec{Name: "api", Rate: bucket.Per(5, time.Minute), Mode: model.Strict})
	if want := "\xc1\x24\x01\x83\xa4Name\xa3api\xa4Rate\xc4\x055/min\xa4Mode\xc4\x06strict"; err != nil ||
		string(b) != want {
		t.Errorf("%v: %q, want %q", err, b, want)
	}
}

func TestPublishedLimitsOfOtherVersions(t *testing.T) {
	encode := func(v ...any) []byte {
		var b bytes.Buffer
		if err := msgpack.NewEncoder(&b).EncodeMulti(v...); err != nil {
			t.Fatal(err)
		}
		return append([]byte{0xc1, byte(b.Len())}, b.Bytes()...) // a group
	}
	for _, c := range []struct {
		value []byte
		want  string
	}{
		{encode(2, map[string]any{"Name": "a"}), "format is 2"},
		{encode(1, map[string]any{"Name": "a", "Colour": "red"}), "Colour"},
		{encode(1, map[string]any{"Name": "a", "Mode": "loose"}), "loose"},
		{encode(1), "malformed"},
		{[]byte{0xc1, 13, 1, 0x81, 0xa5, 'R', 'a', 't', 'e', 's', 0xdd, 0xff, 0xff, 0xff, 0xff}, "malformed"},
		{nil, "malformed"},
	} {
		l, err := published.Decode(c.value)
		expect.Equal(t, "name of an unreadable limit", l.Name, "")
		if !errors.Is(err, published.ErrUnreadable) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Decode(%x) = %v, want ErrUnreadable with %q", c.value, err, c.want)
		}
	}
}

func FuzzDecodePublishedLimit(f *testing.F) {
	b, _ := published.Encode(spec.Spec{Name: "api", Rates: []model.Rate{bucket.Per(1, time.Second)},
		Plans: map[string]spec.Quota{"p": {Burst: 1}}, Costs: map[string]int64{"/": 2},
		Overrides: []spec.Override{{Key: "k"}}})
	f.Add(b)
	f.Add(append([]byte{0xc1, 0xe1, 0xd4, 3, 1}, slices.Repeat([]byte{0x91}, 60000)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		l, err := published.Decode(b)
		if err != nil {
			return
		}
		_ = l.Validate()
		again, err := published.Encode(l)
		if err == nil && !sameLimit(b, again) {
			t.Errorf("%q and %q", b, again)
		}
	})
}
