package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// An operator pastes the printed commands into a shell, and clients choose the keys in them.
func TestAShellReadsQuotedWordsBack(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil || runtime.GOOS == "windows" {
		t.Skip("needs bash on Unix")
	}
	for _, word := range []string{
		"user:42", "", "a b", "it's", "$(id)", "`id`", "~", "*", "#x", "a\nb", "\x1b[2J", "\xff",
	} {
		quoted := shellWord(word)
		got, err := exec.CommandContext(t.Context(), "bash", "-c", "printf '<%s>' "+quoted).Output()
		expect.Equal(t, "printable form", printable(quoted), quoted)
		if err != nil || string(got) != "<"+word+">" {
			t.Errorf("%q is written as %q, and read as %q: %v", word, quoted, got, err)
		}
	}
}

func TestAKeyThatIsNotUTF8IsNotSentAsAnother(t *testing.T) {
	if _, err := execute("block", "api", "a\xff"); !errors.As(err, new(usageError)) {
		t.Errorf("got %v, want a usage error", err)
	}
}

func TestTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for left, want := range map[time.Duration]string{
			-time.Hour: "1s", 90 * time.Second: "1min30s", time.Hour - time.Second: "1h",
			24*time.Hour - time.Second: "1d", 26*time.Hour + 5*time.Minute: "1d2h5min",
		} {
			if got := timeLeft(time.Now().Add(left)); got != want {
				t.Errorf("%v is shown as %s, want %s", left, got, want)
			}
		}
	})
}

func TestTheListOfOverridesHasAllPages(t *testing.T) {
	next := map[string]string{"": "a", "a": "b", "b": ""}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"overrides":[{"limit":%q}],"next":%q}`, r.FormValue("limit"), next[r.FormValue("cursor")])
	}))
	defer node.Close()
	a := api{base: node.URL}
	all, err := a.overrides(t.Context(), url.Values{"limit": {"api"}})
	if err != nil || len(all) != 3 {
		t.Fatalf("got %+v, %v, want three overrides", all, err)
	}
	expect.Equal(t, "limit in the last request", all[2].Limit, "api")
}

func TestAnOverrideSaysWhatItSetsAndHowToUndoIt(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); len(body) > 0 {
			fmt.Fprintf(w, `{"override":%s,"replaced":{"limit":"x","max":9}}`, body)
		}
	}))
	defer node.Close()
	for args, want := range map[string]string{
		"u 5/month --permanent": "now has 5/month,",
		"u --plan pro":          "now has the plan pro,",
		"u 10.0.0.0/8 --max 3":  "now has max 3,",
		"u --max 3":             "To undo: jatah override x u --max 9",
		"u 5/mnth":              "the last argument must be a quota",
	} {
		out, err := execute(strings.Fields("override x " + args + " --addr " + node.URL)...)
		if got := fmt.Sprint(out, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want output with %q", args, got, want)
		}
	}
}
