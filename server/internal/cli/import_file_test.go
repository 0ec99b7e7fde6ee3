package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/test/kit/expect"
)

// usageIn describes the rows of a file after what the reader has logged, or returns its error.
func usageIn(t *testing.T, text string) string {
	var out strings.Builder
	limit := client.Limit{Timezone: "Asia/Jakarta", Plans: map[string]client.Quota{"pro": {}}}
	rows, err := readUsage(tempFile(t, text), &limit, &out)
	if err != nil {
		return err.Error()
	}
	for _, row := range rows {
		fmt.Fprintln(&out, row.key, row.used, row.plan, row.resetAt.UTC().Format("2006-01-02T15"))
	}
	return out.String()
}

func utf16File(text string) string {
	text, _ = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	return text
}

func TestImportReadsFilesAsTheyAreSaved(t *testing.T) {
	const end = "2028-01-01T00:00:00Z"
	const clean = "key,used,reset_at\nacme,1200," + end + "\n"
	const old = "key,plan,used,remaining,burst,reset_at,billing_day,key_query\n"
	for text, note := range map[string]string{
		clean:                                 "",
		strings.TrimSpace(clean):              "",
		"\ufeff" + clean:                      "",
		strings.ReplaceAll(clean, "\n", "\r"): "",
		clean + "Total,1200,\n":               "ignoring the total in line 3\n",
		utf16File(clean):                      "",
		clean + "key,used,reset_at\n":         "",
		"sep=;\r\nkey;used;reset_at\r\nacme;1200,00;" + end + "\r\n":                     "",
		"key\tplan\tused\treset_at\nacme\t\t1200\t" + end:                                "",
		"Key, Used, Reset At\nacme , \"1,200\", " + end + "\n":                           "",
		"Usage of \"this\" year,,\n,,\n" + clean + ",,\n  \n":                            "",
		"key,used,reset_at,plan,,\nacme,1200," + end + "\n":                              "",
		"key,used,reset_at,plan\nacme,1200.0,2028-01-01 00:00:00+00,\\N\n":               "",
		" key | used | reset_at\n-----+---+---\n acme | 1200 | " + end + "\n(1 row)\n\n": "",
		old + "acme,,1200,0,1200," + end + ",1,key=acme\n":                               "",

		"key,used,reset_at,Remarks\nacme,1200," + end + ",\"M\xfcller\ncalled\"\n": "ignoring the columns [\"Remarks\"]\n",

		"key,used,reset_at\nacme,1200,2028-01-01 07:00\n": "reading times without a zone as Asia/Jakarta\n",
	} {
		expect.Equal(t, fmt.Sprintf("%q", text), usageIn(t, text), note+"\"acme\" 1200  2028-01-01T00\n")
	}
	expect.Equal(t, "the oldest export",
		usageIn(t, "key,plan,used,remaining,burst,reset_after_ms,key_query\nacme,pro,7,3,10,5000,key=acme\n"),
		"ignoring the columns [\"reset_after_ms\"]\n\"acme\" 7 pro 0001-01-01T00\n")
}

func TestImportRejectsInvalidFiles(t *testing.T) {
	for text, want := range map[string]string{
		"":                                            "empty",
		"a,1":                                         "must name the columns",
		"a,1\nkey,used\nz,1":                          ":1: this row is above the header",
		"key,used,plna":                               `"plna" is unknown: name it plan`,
		"key,used,Plan name":                          "name it plan",
		"key,used,rest_at":                            "name it reset_at",
		"key,used,Resets on":                          "name it reset_at",
		"key,used,Used":                               "repeated",
		"key,used\na":                                 `used is ""`,
		"title\nkey,used\n\na,1,200":                  ":4: the row has 3 cells",
		"key,used,note\na,1,\"x\nb,2,y":               ":2: a quote is out of place",
		"key,used\n,1":                                "0 bytes",
		"key,used\nm\xfcller,1":                       "save the file as UTF-8",
		"key,used\n1.23457E+11,1":                     "has rounded",
		"\ufeffkey,used\r\na,-1":                      `:2: used is "-1"`,
		"key,used\n\"\"\"=a\"\"\",1":                  "needs the column key_query",
		"key_query,used\nkey=a&b,1":                   "want a URL query",
		"key,used,plan\na,1,gold":                     `no plan "gold"`,
		"key,used,reset_at\na,1,Monday":               "want a time",
		"key,used,key_query\nab,1,key=a":              "cut off",
		"key,used\n" + strings.Repeat(",", 2<<20):     ":2: the row is longer than 1 MiB",
		strings.Repeat("\x00", 2<<20):                 ":1: the row is longer than 1 MiB",
		"key,used\na," + strings.Repeat("9", 100_000): "want a whole number",
	} {
		if got := usageIn(t, text+"\n"); !strings.Contains(got, want) || len(got) > 500 {
			t.Errorf("%.60q: got %.500s, want a short error with %q", text, got, want)
		}
	}
}

func TestImportRejectsAnExportThatEndsWithinALine(t *testing.T) {
	text := keysAsCSV.head + "acme,,95,5,100,,key=acme\n"
	for n := range len(text) {
		rows, err := readUsage(tempFile(t, text[:n]), &client.Limit{}, io.Discard)
		if err == nil && n != len(keysAsCSV.head) {
			t.Errorf("%q: got %+v, want an error", text[:n], rows)
		}
	}
}

func TestOverrideImportReadsFilesAsTheyAreSaved(t *testing.T) {
	const list = `{"overrides": [{"limit": "api", "key": "ü", "plan": "pro"}], "total": 1, "next": ""}`
	old := strings.Replace(list, `"plan"`, `"billing_day": 15, "plan"`, 1)
	for _, text := range []string{list, "\ufeff" + list + "\r\n", utf16File(list), old} {
		got, err := readOverrides(tempFile(t, text))
		expect.Equal(t, "error", err, nil)
		expect.Equal(t, text, got, []*client.Override{{Limit: "api", Key: "ü", Plan: "pro"}})
	}
	for entries, want := range map[string]string{
		strings.Repeat("{},", 100_000) + "{}":                       "an entry needs a limit",
		`{"limit": "api", "key": "a", "until": "2028-01-01 00:00"}`: "want a time with a zone",
		`null`: "an entry needs a limit",
		`{"key": "` + strings.Repeat("k", 1<<20) + `"}`: "larger than 1 MiB",
	} {
		_, err := readOverrides(tempFile(t, `{"overrides": [`+entries+`]}`))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.60s: got %v, want an error with %q", entries, err, want)
		}
	}
}
