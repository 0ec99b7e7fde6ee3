package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/internal/words"
)

// helpCommand replaces that of cobra, which exits with 0 for an unknown command.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND]",
		Short: "show what a command does, and its flags",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			parent, _, _ := cmd.Root().Find(args)
			return commandNames(parent), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: showHelp,
	}
}

// showHelp prints the help of the command that the arguments name, or that of the program.
func showHelp(cmd *cobra.Command, args []string) error {
	found, rest, err := cmd.Root().Find(args)
	if err != nil {
		return usageError{err}
	}
	if len(rest) > 0 && found.HasSubCommands() {
		return unknownCommand(found, rest[0])
	}
	found.InitDefaultHelpFlag()
	return found.Help()
}

func commandNames(parent *cobra.Command) (names []string) {
	for _, cmd := range parent.Commands() {
		if !cmd.Hidden {
			names = append(names, cmd.Name())
		}
	}
	return names
}

func unknownCommand(parent *cobra.Command, name string) error {
	switch name {
	case "unblock": // the nearest word would suggest the opposite
		return usagef("there is no command %q: `jatah overrides remove LIMIT KEY` ends a block", name)
	case "math":
		return usagef("there is no command %q: use `jatah advise --limit 10/s,burst=100 --arrivals 50/s`", name)
	}
	return usagef("there is no command %q%s", name, didYouMean(name, commandNames(parent)))
}

// didYouMean suggests the nearest known word, or returns "".
func didYouMean(word string, known []string) string {
	if near := words.Nearest(word, known); near != "" {
		return ": did you mean " + near + "?"
	}
	return ""
}

const completionHelp = `Prints a script that completes the commands and flags of jatah. Load it when your shell starts:

  bash, in ~/.bashrc:                   source <(jatah completion bash)
  zsh, in ~/.zshrc after compinit:      source <(jatah completion zsh)
  fish, in ~/.config/fish/config.fish:  jatah completion fish | source

Bash needs the package bash-completion.`

func completionCommand() *cobra.Command {
	return &cobra.Command{
		Use:       "completion SHELL",
		Short:     "print the completion script for bash, zsh or fish",
		Long:      completionHelp,
		Args:      exactly("SHELL"),
		ValidArgs: []string{"bash", "zsh", "fish"},
		RunE: func(cmd *cobra.Command, args []string) error {
			const withDescriptions = true
			out := cmd.OutOrStdout()
			switch args[0] {
			case "bash":
				return cmd.Root().GenBashCompletionV2(out, withDescriptions)
			case "zsh":
				return cmd.Root().GenZshCompletion(out)
			case "fish":
				return cmd.Root().GenFishCompletion(out, withDescriptions)
			}
			return usagef("%q is not one of: %s", args[0], strings.Join(cmd.ValidArgs, ", "))
		},
	}
}
