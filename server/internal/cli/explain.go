package cli

import (
	"context"
	"fmt"
	"io"
	"math"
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
			query := url.Values{"key": key}
			if limit != "" {
				query.Set("limit", limit)
			} else if len(key) > 1 && node.isLimitBefore(cmd.Context(), typed[0], key) && cmd.PreRunE(cmd, typed[1:]) == nil {
				query = url.Values{"limit": typed[:1], "key": typed[1:]} // --hash has counted the parts of the rest
			}
			return show(cmd, &node, "/v1/explain?"+query.Encode(), printExplanations)
		},
	}
	node.registerWithJSON(cmd)
	addHashFlag(cmd, 0)
	cmd.Flags().StringVar(&limit, "limit", "", "look only at the limit of this `name`")
	return cmd
}

// isLimitBefore reports whether the first word of key names a limit, and is not the first part of a known key. With
// --hash, either word may be a credential, so it sends neither.
func (a *api) isLimitBefore(ctx context.Context, first string, key []string) bool {
	list, _ := fetch[bodies.Limits](ctx, a, "/v1/limits") // the explanation reports any error
	isLimit := slices.ContainsFunc(list.Limits, func(l client.Limit) bool { return l.Name == first })
	if isHashed := key[0] != first; !isLimit || isHashed {
		return isLimit
	}
	whole, err := fetch[bodies.Explanations](ctx, a, "/v1/explain?"+url.Values{"key": key}.Encode())
	return err == nil && len(whole.Explanations) == 0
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
