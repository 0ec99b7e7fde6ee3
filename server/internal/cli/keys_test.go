package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestKeysFollowsTheCursorAndAsksAgain(t *testing.T) {
	scale.SkipIfSmall(t)
	cursors := make(chan string, 10)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cursors <- r.URL.Query().Get("cursor")
		switch len(cursors) {
		case 1:
			fmt.Fprint(w, `{"keys":[{"key":"a"}],"next":"1"}`)
		case 2:
			w.WriteHeader(http.StatusServiceUnavailable)
		case 3:
			fmt.Fprint(w, `{"keys":[],"next":"2"}`)
		default:
			fmt.Fprint(w, `{"keys":[{"key":"b"}],"next":""}`)
		}
	}))
	defer node.Close()
	var out strings.Builder
	f := keysFlags{node: api{base: node.URL}}
	if err := f.list(t.Context(), &out, "api", keysAsJSON); err != nil {
		t.Fatal(err)
	}
	var keys []struct{ Key string }
	if err := json.Unmarshal([]byte(out.String()), &keys); err != nil || fmt.Sprint(keys) != "[{a} {b}]" {
		t.Errorf("got %s, %v, want JSON with the keys a and b", &out, err)
	}
	close(cursors)
	var asked []string
	for cursor := range cursors {
		asked = append(asked, cursor)
	}
	expect.Equal(t, "cursors", asked, []string{"", "1", "1", "2"})
}
