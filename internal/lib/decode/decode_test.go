package decode_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/decode"
)

type shop struct {
	Name  string        `yaml:"name,required"`
	Wait  time.Duration `yaml:"wait" min:"1s"`
	Tags  []string      `yaml:"tags,single,nonempty"`
	Items []item        `yaml:"items"`
}

type item struct {
	Count int    `yaml:"count,short" max:"9"`
	Size  string `yaml:"size" enum:"small,large"`
}

func decodeShop(t *testing.T, text string) (got shop, wrongPaths []string) {
	t.Helper()
	v, err := decode.FromJSON([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	doc := decode.Document{
		Place:   decode.PlaceIn([]byte(text)),
		Problem: func(_ decode.Value, path, _ string) { wrongPaths = append(wrongPaths, path) },
	}
	if ok := doc.Root(v, "shop").Decode(decode.Compile[shop]("a shop", nil), &got); ok != (wrongPaths == nil) {
		t.Errorf("%s: Decode returns %v after errors in %q", text, ok, wrongPaths)
	}
	return got, wrongPaths
}

func TestDecodeFillsAStruct(t *testing.T) {
	got, wrong := decodeShop(t, `{"name":"a","wait":"1min","tags":"x","items":[3,{"count":1e0,"size":"large"}]}`)
	want := shop{Name: "a", Wait: time.Minute, Tags: []string{"x"}, Items: []item{{3, ""}, {1, "large"}}}
	if wrong != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and errors in %q, want %+v", got, wrong, want)
	}
}

func TestAWholeNumberMayHaveAFractionOfZero(t *testing.T) {
	for number, valid := range map[string]bool{
		"7.0": true, "7.00": true, "7.0000": true, "7.5": false, "7.01": false, `"7.0"`: false, "-7.0": false,
		"7.000": false, // it may mean seven thousand
	} {
		got, wrong := decodeShop(t, `{"name":"a","items":[`+number+`]}`)
		if valid != (wrong == nil) || valid && got.Items[0].Count != 7 {
			t.Errorf("%s: got %+v and errors in %q, want valid: %v", number, got, wrong, valid)
		}
	}
}

func TestDecodeReportsEveryError(t *testing.T) {
	for text, want := range map[string][]string{
		`{}`:                                {"shop"},
		`{"nam":"a"}`:                       {"shop.nam"},
		`{"name":"a","name":"b"}`:           {"shop.name"},
		`{"name":5,"wait":"1ms","tags":[]}`: {"shop.name", "shop.wait", "shop.tags"},
		`{"name":"a","items":[2.5,{"count":10,"size":"x"},null]}`: {
			"shop.items[0]", "shop.items[1].count", "shop.items[1].size", "shop.items[2]",
		},
	} {
		if _, got := decodeShop(t, text); !slices.Equal(got, want) {
			t.Errorf("%s: errors in %q, want %q", text, got, want)
		}
	}
}
