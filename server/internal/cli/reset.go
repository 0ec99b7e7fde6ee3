package cli

import (
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

const resetHelp = `Clears the usage of KEY under LIMIT.
Several arguments are the parts of one key.
A reset cannot be undone. It does not refill a parent of the limit, and does not end a block or a ban.
The permits of a concurrency limit cannot be reset.`

func resetCommand() *cobra.Command {
	var node api
	cmd := &cobra.Command{
		Use:               "reset LIMIT KEY...",
		Short:             "clear the usage of a key",
		Long:              resetHelp,
		Args:              limitAndKey,
		ValidArgsFunction: node.completeLimit,
		RunE: func(cmd *cobra.Command, args []string) error {
			t := target{limit: args[0], parts: args[1:]}
			path := "/v1/keys" + t.query()
			reset, _, err := ask[bodies.KeyReset](cmd.Context(), &node, http.MethodDelete, path, nil, http.StatusOK)
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "Under %s, the key %s is full again. This cannot be undone.\n",
				t.limit, reset.Key)
			printCaveats(cmd.ErrOrStderr(), &reset.Caveats)
			return nil
		},
	}
	node.register(cmd)
	addHashFlag(cmd, 1)
	return cmd
}
