package edge_test

import (
	"net/http"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi/edge"
)

// Two small letters can have one capital. They share a key, but a database knows them apart.
func TestTheHandlerGetsTheLettersOfAName(t *testing.T) {
	inBubble(t, perDay(1000, "api"), func(t *testing.T, node *jatah.Node) {
		user := edge.Body("user")
		var got string
		login := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = user.Value(r.Context()) })
		e := keyedBy(t, node, user.Part())
		for name, want := range map[string]string{"Yıldız": "yıldız", "Νίκος": "νίκος"} {
			if serve(e.Middleware(login), spelled("POST /|"+asForm+"||user="+name)); got != want {
				t.Errorf("the handler gets %q, want %q", got, want)
			}
		}
		charges(t, e, keyText, map[string]string{"POST /?user=YILDIZ|" + asForm + "||user=Yıldız": "yildiz"})
	})
}
