package cli

import (
	"fmt"
	"io"
	"math"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

const explainHelp = `Says why a key is denied: whether a request like the last denied one passes now,
how much the key has used, and its quota and where that comes from. It changes nothing.

It looks through all limits, also for keys that have KEY as one of their parts.
Several arguments are the parts of one key.`

func explainCommand() *cobra.Command {
	var node api
	var limit string
	var asJSON bool
	cmd := &cobra.Command{
		Use:               "explain KEY...",
		Short:             "say why a key is denied, and what it has left",
		Long:              explainHelp,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, key []string) error {
			if len(key) == 0 {
				return usagef("needs a key, as in: jatah explain alice")
			}
			query := url.Values{"key": key}
			if limit != "" {
				query.Set("limit", limit)
			}
			return show(cmd, &node, "/v1/explain?"+query.Encode(), asJSON, printExplanations)
		},
	}
	node.register(cmd)
	addHashFlag(cmd, 0)
	cmd.Flags().StringVar(&limit, "limit", "", "look only at the limit of this `name`")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the node's answer as JSON")
	return cmd
}

func printExplanations(w io.Writer, all bodies.Explanations) {
	for _, e := range all.Explanations {
		fmt.Fprintf(w, "limit %s, key %s\n", e.Limit, showKey(e.Key))
		for i, sentence := range e.Text {
			fmt.Fprintf(w, "  %s\n", sentence)
			if i == 0 && e.Burst > 0 && !e.Unresponsive {
				printGauges(w, &e)
			}
		}
		fmt.Fprintln(w)
	}
	for _, sentence := range all.Text {
		fmt.Fprintln(w, sentence)
	}
	printSuggestions(w, all.Suggestions)
}

func printGauges(w io.Writer, e *bodies.Explanation) {
	if len(e.Rates) <= 1 {
		fmt.Fprintf(w, "  %s\n", gauge(e.Spent+e.Held, e.Burst))
		return
	}
	for _, u := range e.Rates {
		fmt.Fprintf(w, "  %s (%s)\n", gauge(u.Used, u.Limit), u.Rate)
	}
}

// gauge draws usage as a bar, which is empty or full only if the key is.
func gauge(used, of int64) string {
	const width = 20
	filled := width
	if used < of {
		filled = min(width-1, int(math.Ceil(width*float64(used)/float64(of))))
	}
	return fmt.Sprintf("[%s%s] %d of %d used", strings.Repeat("#", filled), strings.Repeat(".", width-filled), used, of)
}
