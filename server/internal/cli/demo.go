package cli

import (
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/server/internal/demo"
)

const demoHelp = `Runs three nodes on this machine for about 30 seconds, through normal load, a
rolling restart, a kill -9, and the blocking of an abuser. Every figure is
measured in that run. The exit code is 1 if a guarantee was broken.`

func demoCommand() *cobra.Command {
	var keep bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "run three nodes through load, a restart and a crash",
		Long:  demoHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			executable, err := os.Executable()
			if err != nil {
				return fmt.Errorf("demo: finding this executable to run it as a node: %w", err)
			}
			err = demo.Run(cmd.Context(), demo.Options{
				Executable: executable,
				Environ:    slices.DeleteFunc(os.Environ(), isSetting), // the nodes must not read the shell's settings
				Out:        cmd.OutOrStdout(),
				Keep:       keep,
			})
			if err != nil {
				return fmt.Errorf("demo: %w", err)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&keep, "keep", false, "keep the cluster running afterwards, until Ctrl-C")
	return cmd
}
