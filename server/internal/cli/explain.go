package cli

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

const explainHelp = `Says why a key is denied: whether a request like the last denied one passes now,
how much the key has used, and its quota and where that comes from. It changes nothing.

It looks through all limits, also for keys that have KEY as one of their parts.
Several arguments are the parts of one key. If no node knows that key, the first may be a limit, as in "jatah take".`

func explainCommand() *cobra.Command {
	var node api
	var limit string
	var asJSON bool
	var typed []string // the arguments before --hash has changed them
	cmd := &cobra.Command{
		Use:               "explain KEY...",
		Short:             "say why a key is denied, and what it has left",
		Long:              explainHelp,
		ValidArgsFunction: cobra.NoFileCompletions,
		Args: func(_ *cobra.Command, args []string) error {
			if typed = slices.Clone(args); len(args) == 0 {
				return usagef("needs a key, as in: jatah explain alice")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, key []string) error {
			explain := func(query url.Values) (bodies.Explanations, client.Response, error) {
				return ask[bodies.Explanations](cmd.Context(), &node, http.MethodGet, "/v1/explain?"+query.Encode(), nil,
					http.StatusOK)
			}
			query := url.Values{"key": key}
			if limit != "" {
				query.Set("limit", limit)
			}
			all, r, err := explain(query)
			mayNameLimit := err == nil && len(all.Explanations) == 0 && limit == "" && len(key) > 1
			if rest := typed[1:]; mayNameLimit && cmd.PreRunE(cmd, rest) == nil { // --hash counts the parts of the rest
				if under, again, err := explain(url.Values{"key": rest, "limit": typed[:1]}); err == nil {
					all, r = under, again
				}
			}
			return showAnswer(cmd, all, r, err, asJSON, printExplanations)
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
		key := "key " + showKey(e.Key)
		if all.Credential {
			key = "the given key"
		}
		fmt.Fprintf(w, "limit %s, %s\n", e.Limit, key)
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
