package cli

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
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
		fmt.Fprintln(&out, client.Key(row.Key), row.Used, row.Plan, row.ResetAt.UTC().Format("2006-01-02T15"))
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

		"key,used,reset_at,company\racme,1200," + end + ",x\r": "ignoring the columns [\"company\"]\n",

		"key,used,reset_at,rate,quota\nacme,1200," + end + ",0.02,gold\n": "ignoring the columns [\"rate\" \"quota\"]\n",

		"key,used,reset_at\nacme,1200,2028-01-01 07:00\n": "reading times without a zone as Asia/Jakarta\n",
	} {
		expect.Equal(t, fmt.Sprintf("%q", text), usageIn(t, text), note+"\"acme\" 1200  2028-01-01T00\n")
	}
	expect.Equal(t, "the oldest export",
		usageIn(t, "key,plan,used,remaining,burst,reset_after_ms,key_query\nacme,pro,7,3,10,5000,key=acme\n"),
		"ignoring the columns [\"reset_after_ms\"]\n\"acme\" 7 pro 0001-01-01T00\n")
}

func TestImportTellsATotalBelowAnExportFromAKey(t *testing.T) {
	for rows, isKey := range map[string]bool{
		"acme,7,key=acme\nTotal,7,\n": false, "acme,7,key=acme\nTotal,7,key=Total\n": true, "acme,7,\nTotal,7,\n": true,
	} {
		expect.Equal(t, rows, strings.Contains(usageIn(t, "key,used,key_query\n"+rows), `"Total" 7`), isKey)
	}
}

func TestImportRejectsInvalidFiles(t *testing.T) {
	scale.SkipIfQuick(t)
	for text, want := range map[string]string{
		"":                                            "empty",
		"a,1":                                         "must name the columns",
		"prefix,used\na,1":                            "must name the columns",
		"a,1\nkey,used\nz,1":                          ":1: this row is above the header",
		"key,used,plna":                               `"plna" is unknown: name it plan`,
		"key,used,Plan name":                          "name it plan",
		"key,used,rest_at":                            "name it reset_at",
		"key,used,Resets on":                          "name it reset_at",
		"key,used,Used":                               "repeated",
		"key,used\na":                                 `used is ""`,
		"title\nkey,used\n\na,1,200":                  ":4: the row has 3 cells",
		"key,used,note\na,1,\"x\nb,2,y":               ":2: a quote is out of place",
		"key,used,note\nacme,1,200,":                  ":2: the row has 4 cells",
		"key,used,note\nacme,1,200,\nbob,5,":          ":2: the row has 4 cells",
		"key|used|note\na|5|\ngithub|58321|7|":        ":3: the row has 4 cells",
		"key,used\n1001.0,1":                          `append ",key_query" to line 1`,
		"key;used\n1.001;1":                           "respelled",
		"key,used\n\"1,001\",1":                       "respelled",
		"key,used\n'00123,1":                          "respelled",
		"key,used\nb'acme',1":                         "respelled",
		"key,used\n1e+16,1":                           "has rounded",
		"key,used\n,1":                                "0 bytes",
		"key,used\nm\xfcller,1":                       "save the file as UTF-8",
		"key,used\n1.23457E+11,1":                     "has rounded",
		"\ufeffkey,used\r\na,-1":                      `:2: used is "-1"`,
		"key,used\n\"\"\"=a\"\"\",1":                  "needs the column key_query",
		"key_query,used\nkey=a&b,1":                   "want a URL query",
		"key,used,plan\na,1,gold":                     `no plan "gold"`,
		"key,used,request_quota\na,1,lots":            `:2: request_quota is "lots"`,
		"key,used,request_quota\na,1,20.000/day":      "thousands or a fraction",
		"key;used;request_quota\na;1;9/s,burst=0":     "too small",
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

func TestARequestQuotaIsReadLikeTheRateOfAnOverride(t *testing.T) {
	for cell, want := range map[string]string{
		"10000/Month": "10000/month", `"10,000/month"`: "10000/month", "10 000/DAY": "10000/day", "0.5/S": "0.5/s",
		"1e+06/5Min": "1000000/5min", "100/M": "100/M", "100/1M": "100/1M",
	} {
		overrides, err := overridesIn(t, "limit,key,rate\napi,a,"+cell)
		expect.Is(t, cell, err, nil)
		expect.Equal(t, "the rate "+cell, overrides[0].Rate, want)
		rows, err := readUsage(tempFile(t, "key,used,request_quota\na,1,"+cell), &client.Limit{}, io.Discard)
		if strings.HasSuffix(want, "M") { // a month or a minute
			expect.Equal(t, cell+" is rejected", strings.Contains(fmt.Sprint(err), "unknown unit"), true)
			continue
		}
		expect.Is(t, cell, err, nil)
		expect.Equal(t, "the request_quota "+cell, rows[0].Quota, want)
	}
}

func TestImportRejectsAnExportThatEndsWithinALine(t *testing.T) {
	for head, row := range map[string]string{
		"key,plan,used,remaining,burst,reset_at,key_query\n":               "acme,,95,5,100,,key=acme\n",
		"key,plan,used,remaining,burst,reset_at,key_query,request_quota\n": "acme,,95,5,100,,key=acme,100/5min\n",
	} {
		text := head + row
		for n := range len(text) + 1 {
			rows, err := readUsage(tempFile(t, text[:n]), &client.Limit{}, io.Discard)
			if whole := n == len(head) || n == len(text); whole != (err == nil) {
				t.Errorf("%q: got %+v, %v, want it to be read: %v", text[:n], rows, err, whole)
			}
		}
	}
}

func TestImportKeepsKeysThatOnlyLookRespelled(t *testing.T) {
	for _, key := range []string{"192.168.100.200", "10.100.100.0", "1.5", "v1.0", "00123", "o'brien", "+1 555 123"} {
		expect.Equal(t, key, usageIn(t, "key,used\n"+key+",7\n"), fmt.Sprintf("%q 7  0001-01-01T00\n", key))
	}
	for text, key := range map[string]string{
		"key,used,key_query\n1.0,7,key=1.0\n": "1.0",
		"key,used\n" + `"=""00123""",7`:       "00123",
	} {
		expect.Equal(t, text, usageIn(t, text), fmt.Sprintf("%q 7  0001-01-01T00\n", key))
	}
}

func TestOneWordInTheHeaderVouchesForKeysThatLookRespelled(t *testing.T) {
	for _, key := range []string{"1.0", "12.345.678", "552 100 554", "1,001", "'90s", "b'day'"} {
		file := func(more string) string { return "Usage\nkey;used" + more + "\n" + key + ";7\n" }
		if got := usageIn(t, file("")); !strings.Contains(got, `append ";key_query" to line 2`) {
			t.Errorf("%s: got %s, want the cure", key, got)
		}
		want := fmt.Sprintf("%q 7  0001-01-01T00\n", key)
		expect.Equal(t, "after the cure", usageIn(t, file(";key_query")), want)

		var export strings.Builder
		w := bufio.NewWriter(&export)
		printKeyCSV(w, &bodies.KeyUsage{Key: client.Key{key}, Used: 7})
		expect.Equal(t, "flush", w.Flush(), nil)
		expect.Equal(t, "export", usageIn(t, keysAsCSV.head+export.String()), want)

		for _, text := range []string{
			"limit;key;plan;key_query\napi;" + key + ";pro\n", `[{"limit": "api", "key": "` + key + `", "plan": "pro"}]`,
		} {
			got, err := overridesIn(t, text)
			expect.Equal(t, "error", err, nil)
			expect.Equal(t, text, got, []*client.Override{{Limit: "api", Key: key, Plan: "pro"}})
		}
	}
}

func TestImportReadsRowsThatAllEndWithASeparator(t *testing.T) {
	want := usageIn(t, "key,used\na,1\nb,2\n")
	for _, text := range []string{
		"key,used\na,1,\n\nb,2,\n(2 rows)\n", "key,used,\na,1,\nb,2\n", "key,used,plan\na,1\nb,2,",
	} {
		expect.Equal(t, text, usageIn(t, text), want)
	}
}

func overridesIn(t *testing.T, text string) ([]*client.Override, error) {
	file, err := readOverrides(tempFile(t, text), io.Discard)
	if err != nil {
		return nil, err
	}
	for _, o := range file.entries {
		*o = writable(*o)
	}
	return file.entries, nil
}

func TestOverrideImportReadsFilesAsTheyAreSaved(t *testing.T) {
	const entry = `{"limit": "api", "key": "ü", "plan": "pro"}`
	const list = `{"overrides": [` + entry + `], "total": 1, "next": ""}`
	const rows = "limit,key,plan\napi,ü,pro\n"
	for _, text := range []string{
		list, "\ufeff" + list + "\r\n", utf16File(list), "\n[" + entry + "]",
		strings.Replace(list, `"plan"`, `"billing_day": 15, "Plan"`, 1),
		strings.Replace(list, `"plan"`, `"rate": null, "burst": null, "until": null, "note": "", "plan"`, 1),
		strings.Replace(list, `"overrides"`, `"Overrides"`, 1),
		strings.ReplaceAll(rows, "\n", "\r"), "limit,key,plan,company\rapi,ü,pro,Acme\r",
		rows, utf16File(rows), "Exported,today\n\n" + rows,
		"Key;Limit;Plan;Rate;Block;Until;Company\r\nü;api;pro;NULL;f;\\N;Acme\r\n",
	} {
		got, err := overridesIn(t, text)
		expect.Equal(t, "error", err, nil)
		expect.Equal(t, text, got, []*client.Override{{Limit: "api", Key: "ü", Plan: "pro"}})
	}
}

func TestOverridesAreTheSameInCSVAndJSON(t *testing.T) {
	want, err := overridesIn(t, `[
		{"limit": "api", "key": 1001, "rates": ["10/s", "900/h"], "burst": 1500.0, "note": "a, b"},
		{"limit": "api", "key": ["acme", "bob"], "block": true, "until": "2028-01-01T00:00:00Z"},
		{"limit": "api", "prefix": "trial-", "rate": "1/s", "guaranteed": "1/min", "for": "1d"},
		{"limit": "jobs", "key": "acme", "max": 3}]`)
	expect.Equal(t, "error of JSON", err, nil)
	got, err := overridesIn(t, `limit,key,key_query,prefix,rate,burst,max,guaranteed,block,until,for,note
api,1001,,,10/s+900/h,1500.0,,,,,,"a, b"
api,,key=acme&key=bob,,,,,,TRUE,2028-01-01
api,,,trial-,1/s,,,1/min,0,,1d
jobs,acme,,,,,3`)
	expect.Equal(t, "error of CSV", err, nil)
	expect.Equal(t, "overrides", got, want)
}

func TestOverrideImportReadsARateAsItReadsABurst(t *testing.T) {
	const ambiguous = "ambiguous"
	for _, c := range []struct{ separator, cell, want string }{
		{",", "1e+06/month", "1000000/month"},
		{";", "1,2E+03/h", "1200/h"},
		{",", "10/s + 1e+06/month", "10/s+1000000/month"},
		{",", `"20,000/month"`, "20000/month"},
		{";", "1.000.000/month", "1000000/month"},
		{";", "20 000/month", "20000/month"},
		{",", "1200.0/h", "1200/h"},
		{",", "0.5/s", "0.5/s"},
		{";", "1.5/s", "1.5/s"},
		{";", "0.125/s", "0.125/s"},
		{";", "1.1250/min", "1.1250/min"},
		{",", "2.500/s", "2.500/s"},
		{",", "3/1.500s", "3/1.500s"},
		{",", "30r/m", "30/m"},
		{",", "2.500r/s", "2.500r/s"},
		{",", "unlimited", "unlimited"}, // the node rejects it, and imports the other rows
		{";", "20.000/month", ambiguous},
		{",", "20.000/month", ambiguous},
		{",", "2.500/month", ambiguous},
		{",", "2.000/s", ambiguous},
		{",", "6.000r/m", ambiguous},
		{";", "2.500r/s", ambiguous},
		{";", "2.500/s", ambiguous},
		{"\t", "20,000/month", ambiguous},
		{";", "10/s+20.000 / month", ambiguous},
	} {
		text := strings.ReplaceAll("limit,key,rate\napi,acme,", ",", c.separator) + c.cell
		all, err := overridesIn(t, text)
		if c.want != ambiguous && err == nil {
			expect.Equal(t, text, quotaOf(all[0]), c.want)
			continue
		}
		want := fmt.Sprintf(":2: rate is %q, which may be thousands or a fraction: write thousands as in", c.cell)
		if c.want != ambiguous || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got the error %v, want %s", text, err, c.want)
		}
	}
}

func TestOverrideImportRejectsAnAmbiguousRateInJSON(t *testing.T) {
	for _, field := range []string{`"rate": %q`, `"rates": ["1/ms", %q]`, `"guaranteed": %q`} {
		for rate, ambiguous := range map[string]bool{
			"20.000/month": true, "6.000r/m": true, "2.000/s": true,
			"20000/month": false, "2.500/s": false, "2.5/min": false, "0.125/min": false, "1,500/s": false,
		} {
			text := `[{"limit": "api", "key": "acme", ` + fmt.Sprintf(field, rate) + "}]"
			all, err := overridesIn(t, text)
			switch want := fmt.Sprintf("is %q, which may be thousands or a fraction", rate); {
			case ambiguous != strings.Contains(fmt.Sprint(err), want), !ambiguous && err != nil:
				t.Errorf("%s: got the error %v, want ambiguous: %v", text, err, ambiguous)
			case !ambiguous && !strings.Contains(quotaOf(all[0]), rate):
				t.Errorf("%s: got %s, want the rate as written", text, quotaOf(all[0]))
			}
		}
	}
}

func TestOverrideImportRejectsInvalidFiles(t *testing.T) {
	list := func(fields string) string { return `{"overrides": [{"limit": "api", "key": "a", ` + fields + `}]}` }
	for text, want := range map[string]string{
		"[" + strings.Repeat("{},", 100_000) + "{}]":           "line 1, column 2: the entry: needs a limit",
		list(`"until": "2028-01-01 00:00"`):                    "want a time with a zone",
		list(`"until": "2035-01-01T00:00:00Z", "until": ""`):   "until: is given twice",
		list(`"until": "2035-01-01T00:00:00Z", "Until": null`): "until: is given twice",
		list(`"burst": 1500.5`):                                "burst: needs a whole number",
		`[{"limit": "api", "key": ["a", null]}]`:               "key: needs texts",
		`[null]`:                                               "needs a limit",
		`{"overrides": 5}`:                                     "not one whole list",
		"":                                                     "empty",
		"key,plan\na,pro":                                      "at least key,limit",
		"limit,key,block,expires_at\napi,a,t,2035-01-01":       "name it until",
		"limit,key,block,expires\napi,a,t,2035-01-01":          "name it until",
		"limit,key,block,until\napi,a,t,01/02/2035":            ":2: until is",
		"limit;key;guaranteed\napi;a;1.000/h":                  ":2: guaranteed is",
		"limit,key,block\napi,a,maybe":                         "want true or false",
		"limit,key,plan\napi,1001.0,pro":                       "respelled",
		"limit,key,plan\napi,,pro":                             ":2: the row needs a limit",
		"api,a,pro\nlimit,key,plan\napi,z,pro":                 ":1: this row is above the header",
	} {
		if _, err := overridesIn(t, text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80q: got %v, want an error with %q", text, err, want)
		}
	}
}
