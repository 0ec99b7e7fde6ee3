package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/client"
)

const takeHelp = `Takes COST tokens of LIMIT for KEY, if the limit allows that.
Several arguments are the parts of one key. The exit code is 0 if allowed, and 3 if denied.`

type takeFlags struct {
	node   api
	cost   int64
	plan   string
	asJSON bool
}

func takeCommand() *cobra.Command {
	var f takeFlags
	cmd := &cobra.Command{
		Use:               "take LIMIT KEY...",
		Short:             "request a decision from a node",
		Long:              takeHelp,
		Args:              limitAndKey,
		ValidArgsFunction: f.node.completeLimit,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd.Context(), cmd.OutOrStdout(), args[0], args[1:])
		},
	}
	f.node.register(cmd)
	cmd.Flags().Int64Var(&f.cost, "cost", 1, "`tokens` to take; to look at a key, use jatah explain")
	cmd.Flags().StringVar(&f.plan, "plan", "", "the `name` of the key's plan, such as pro")
	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print the node's answer as JSON")
	return cmd
}

func (f *takeFlags) run(ctx context.Context, w io.Writer, limit string, key client.Key) error {
	body := map[string]any{"limit": limit, "key": key, "cost": f.cost}
	if f.plan != "" {
		body["plan"] = f.plan
	}
	// 503 with a decision is a denial by fallback; one without is an error of the call.
	_, answer, err := f.node.call(ctx, http.MethodPost, "/v1/take", body,
		http.StatusOK, http.StatusTooManyRequests, http.StatusServiceUnavailable)
	if err != nil {
		return err
	}
	var d client.Decision
	if err := f.node.decode(answer, &d); err != nil {
		return err
	}
	if f.asJSON {
		printAnswer(w, answer)
	} else {
		fmt.Fprintln(w, describeDecision(d))
	}
	if !d.OK {
		return exitError{code: exitDenied}
	}
	return nil
}

// describeDecision describes a decision in one line.
func describeDecision(d client.Decision) string {
	var b strings.Builder
	word := "denied"
	switch {
	case d.OK:
		word = "allowed"
	case d.Blocked:
		word = "blocked"
	}
	fmt.Fprintf(&b, "%s: %s %s", word, d.Limit, strings.Join(d.Key, " "))
	if d.Plan != "" {
		b.WriteString(" as " + d.Plan)
	}
	fmt.Fprintf(&b, ", cost %d; %d left", d.Cost, d.Remaining)
	if d.Delay > 0 {
		fmt.Fprintf(&b, ", go on in %v", d.Delay)
	}
	switch {
	case d.OK && d.ResetAfter > 0 && d.ResetAfter != client.Never:
		fmt.Fprintf(&b, ", full in %v", d.ResetAfter)
	case !d.OK && d.RetryAfter != client.Never:
		fmt.Fprintf(&b, ", retry in %v", d.RetryAfter)
	case !d.OK:
		b.WriteString(", waiting will not help")
		if d.Reason != "" {
			b.WriteString(": " + d.Reason)
		}
	}
	fmt.Fprintf(&b, " (%s, decided by %s)", d.Mode, d.Source)
	if d.DryRun {
		b.WriteString(" (dry run: it would be denied)")
	}
	return b.String()
}
