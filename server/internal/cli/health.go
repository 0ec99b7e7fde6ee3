package cli

import (
	"fmt"
	"net/http"

	"github.com/spf13/cobra"
)

const healthHelp = `Checks whether a node is ready. Use it as the health check of a container.
The exit code is 0 if the node is ready, and 1 if not.`

func healthCommand() *cobra.Command {
	var node api
	var live bool
	cmd := &cobra.Command{
		Use:   "health",
		Short: "check whether a node is ready, for containers",
		Long:  healthHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			path, word := "/readyz", "ready"
			if live {
				path, word = "/healthz", "alive"
			}
			if _, err := node.call(cmd.Context(), http.MethodGet, path, nil, http.StatusOK); err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), word)
			return nil
		},
	}
	node.register(cmd)
	cmd.Flags().BoolVar(&live, "live", false, "check only whether the process runs")
	return cmd
}
