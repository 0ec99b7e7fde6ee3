package cli

import (
	"fmt"
	"io"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/server/internal/licenses"
)

// build describes how this binary was built.
type build struct {
	version, revision, time, goVersion string
	modified                           bool
}

// stamped sets the version for a build without Git history, as in a container:
//
//	go build -ldflags "-X github.com/jatah-io/jatah/server/cli.stamped=v0.1.0" ...
var stamped string

func readVersion() build {
	b := build{version: "unknown"}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	b.goVersion = info.GoVersion
	switch v := info.Main.Version; {
	case stamped != "":
		b.version = stamped
	case v != "" && v != "(devel)":
		b.version = v
	default:
		b.version = "devel"
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.revision = s.Value
		case "vcs.time":
			b.time = s.Value
		case "vcs.modified":
			b.modified = s.Value == "true"
		}
	}
	return b
}

// short cuts the version to the 64 bytes that other members accept.
func (b build) short() string { return b.version[:min(len(b.version), 64)] }

// print writes one line.
func (b build) print(w io.Writer) {
	fmt.Fprintf(w, "jatah %s", b.version)
	if b.revision != "" {
		fmt.Fprintf(w, ", revision %.12s of %s", b.revision, b.time)
		if b.modified {
			fmt.Fprint(w, " with changes")
		}
	}
	fmt.Fprintf(w, ", %s\n", b.goVersion)
}

func versionCommand() *cobra.Command {
	var withLicenses bool
	cmd := &cobra.Command{
		Use:               "version",
		Short:             "print the version",
		Long:              "Prints the version, the revision it was built from, and the version of Go.",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			readVersion().print(cmd.OutOrStdout())
			if withLicenses {
				fmt.Fprint(cmd.OutOrStdout(), "\n", licenses.Text)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&withLicenses, "licenses", false, "also print the licences of everything in this program")
	return cmd
}
