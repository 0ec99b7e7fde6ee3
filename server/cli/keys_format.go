package cli

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/client"
)

// keysFormat says how a list of keys is printed. Callers choose keys, so no format prints a control character.
type keysFormat struct {
	head, between, tail string
	row                 func(w *bufio.Writer, k *client.KeyUsage)
}

// keysTableRow has fixed widths, so that all pages line up. The key comes last, because it may be long.
const keysTableRow = "%10v  %10v  %10v  %12v  %-12v  %v\n"

var (
	keysAsTable = keysFormat{row: printKeyRow,
		head: fmt.Sprintf(keysTableRow, "USED", "REMAINING", "BURST", "FULL IN", "PLAN", "KEY")}
	keysAsJSON = keysFormat{row: printKeyJSON, head: "[", between: ",", tail: "\n]\n"}
	keysAsCSV  = keysFormat{row: printKeyCSV,
		head: "key,plan,used,remaining,burst,reset_at,billing_day,key_query\n"}
)

func printKeyRow(w *bufio.Writer, k *client.KeyUsage) {
	fullIn := "-"
	if wait := k.ResetAfter.Duration; wait != client.Never {
		if wait > time.Minute {
			wait = wait.Round(time.Second)
		}
		fullIn = wait.String()
	}
	fmt.Fprintf(w, keysTableRow, k.Used, k.Remaining, k.Burst, fullIn, cmp.Or(k.Plan, "-"), harmlessKey(k.Key))
}

func printKeyJSON(w *bufio.Writer, k *client.KeyUsage) {
	line, _ := json.Marshal(k) // k came from JSON
	fmt.Fprintf(w, "\n%s", printableJSON(line))
}

func printKeyCSV(w *bufio.Writer, k *client.KeyUsage) {
	var reset, day string
	if !k.ResetAt.IsZero() {
		reset = k.ResetAt.UTC().Format(time.RFC3339Nano)
	}
	if k.BillingDay != 0 {
		day = strconv.Itoa(k.BillingDay)
	}
	parts := k.Key
	// The CSV writer uses w as its buffer. An error stays in w, and the next Flush returns it.
	_ = csv.NewWriter(w).Write([]string{harmlessKey(parts), k.Plan, strconv.FormatInt(k.Used, 10),
		strconv.FormatInt(k.Remaining, 10), strconv.FormatInt(k.Burst, 10), reset, day,
		url.Values{"key": parts}.Encode()})
}

// plainKey matches the keys that need no quotes. A spreadsheet runs a cell that begins with =, +, - or @.
var plainKey = regexp.MustCompile(`^[A-Za-z0-9/][A-Za-z0-9_.:/@+=-]*$`)

// harmlessKey writes a whole key so that neither a terminal nor a spreadsheet obeys it. The quotes are those of Go.
func harmlessKey(parts []string) string {
	if len(parts) == 1 && plainKey.MatchString(parts[0]) {
		return parts[0]
	}
	quoted := fmt.Sprintf("%q", parts)
	if len(parts) == 1 {
		quoted = strconv.Quote(parts[0])
	}
	return strings.ReplaceAll(quoted, ";", `\x3b`) // in many countries, a spreadsheet begins a new cell there
}
