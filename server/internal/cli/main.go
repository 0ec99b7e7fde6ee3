package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	_ "time/tzdata" // calendars need zones, also in a container without any files

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/internal/daemon"
)

// The exit codes.
const (
	exitFailed    = 1
	exitUsage     = 2
	exitUnchecked = 2 // doctor could not check anything
	exitDenied    = 3
)

// usageError is a command line that cannot be understood.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// exitError ends the process with its own exit code. Without an error, the command has printed its result already.
type exitError struct {
	code int
	err  error
}

func (e exitError) Error() string { return fmt.Sprintf("exit code %d: %v", e.code, e.err) }

// Main runs the command that the arguments of the process name, and returns its exit code.
// envoy is nil in a program that cannot open the Envoy port.
func Main(envoy daemon.NewEnvoy) int {
	cmd, err := newRoot(envoy).ExecuteContextC(signals())
	return report(cmd, err)
}

// signals returns a context that ends with the first SIGINT or SIGTERM. A second signal ends the process at once.
func signals() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	received := make(chan os.Signal, 2)
	signal.Notify(received, syscall.SIGINT, syscall.SIGTERM)
	go func() {
		<-received
		cancel()
		<-received
		os.Exit(exitFailed)
	}()
	return ctx
}

// report prints the error of a command, and returns the exit code for it.
func report(cmd *cobra.Command, err error) int {
	w := cmd.ErrOrStderr()
	exit, isExit := errors.AsType[exitError](err)
	problems, _ := errors.AsType[config.Problems](err)
	switch {
	case err == nil:
		return 0
	case isExit:
		if exit.err != nil {
			fmt.Fprintf(w, "jatah: %s\n", printableLines(exit.err.Error()))
		}
		return exit.code
	case errors.As(err, new(usageError)):
		fmt.Fprintf(w, "%s: %s\nsee: %[1]s -h\n", cmd.CommandPath(), printableLines(err.Error()))
		return exitUsage
	case len(problems) > 1:
		// One line for each error. Without a prefix, editors can jump to the places.
		fmt.Fprintln(w, printableLines(err.Error()))
	default:
		text := strings.TrimPrefix(err.Error(), "jatah: ") // the library has the same prefix
		fmt.Fprintf(w, "jatah: %s\n", printableLines(text))
	}
	return exitFailed
}

// printableLines is [printable] for a text of several lines, such as an error that quotes a key or a file.
func printableLines(text string) string {
	return strings.Join(convert.All(strings.Split(text, "\n"), printable), "\n")
}

const rootHelp = `Jatah enforces rate limits across many nodes.

New here? See it work:  jatah demo
Then run one node:      jatah serve --limit api=100/min,burst=20`

// newRoot returns the root command with all its subcommands.
func newRoot(envoy daemon.NewEnvoy) *cobra.Command {
	cobra.EnableCommandSorting = false
	root := &cobra.Command{
		Use:           "jatah",
		Long:          rootHelp,
		Args:          cobra.ArbitraryArgs,
		SilenceErrors: true, // report prints them
		SilenceUsage:  true,
		// After a misspelt command, the command is the error to report. Parsed flags would hide it, even -h.
		DisableFlagParsing: true,
		RunE:               runRoot,
	}
	root.SetFlagErrorFunc(explainFlagError)
	root.SetHelpCommand(helpCommand())
	root.AddCommand(
		serveCommand(envoy), checkCommand(envoy),
		explainCommand(),
		takeCommand(), clusterCommand(), topCommand(), keysCommand(), importCommand(),
		limitsCommand(), doctorCommand(envoy), healthCommand(),
		blockCommand(), unblockCommand(), overrideCommand(), resetCommand(),
		forgetCommand(), secretCommand(),
		adviseCommand(), playgroundCommand(), demoCommand(), versionCommand(envoy),
	)
	rejectArguments(root)
	root.InitDefaultCompletionCmd()
	completion, _, _ := root.Find([]string{"completion"})
	completion.Args = cobra.ArbitraryArgs
	completion.RunE = needsSubcommand // cobra would print its help for an unknown shell, and exit with 0
	return root
}

// runRoot handles a command line that names no known command.
func runRoot(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s\n\n%s", rootHelp, cmd.UsageString())
		return exitError{code: exitUsage}
	}
	if args[0] == "-h" || args[0] == "--help" {
		return showHelp(cmd, args[1:])
	}
	return unknownCommand(cmd, args[0])
}
