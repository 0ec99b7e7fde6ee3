package cli

import (
	"cmp"
	_ "embed"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/internal/lib/buildinfo"
	"github.com/jatah-io/jatah/server/internal/daemon"
)

// stamped sets the version for a build without Git history, as in a container:
//
//	go build -ldflags "-X github.com/jatah-io/jatah/server/internal/cli.stamped=v0.1.0" ...
var stamped string

// version returns the version of this binary.
func version() string { return cmp.Or(stamped, buildinfo.Version(), buildinfo.UnknownVersion) }

func versionCommand(envoy daemon.NewEnvoy) *cobra.Command {
	var withLicenses bool
	cmd := &cobra.Command{
		Use:   "version",
		Short: "print the version",
		RunE: func(cmd *cobra.Command, _ []string) error {
			line := fmt.Sprintf("jatah %s, %s", version(), runtime.Version())
			if envoy == nil {
				line += ", without the Envoy port"
			}
			fmt.Fprintln(cmd.OutOrStdout(), line)
			if withLicenses {
				fmt.Fprint(cmd.OutOrStdout(), "\n", licenses)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&withLicenses, "licenses", false, "also print the licences of everything in a release")
	return cmd
}

// licenses has the licences and notices of Jatah, Go, all linked modules and the dashboard's chart library.
// The command "go generate ./..." rewrites it.
//
//go:embed licenses.txt
var licenses string
