package cli

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

const secretHelp = `Generates and rotates the secrets that encrypt the traffic between nodes.
For the keys that a limit counts, see "jatah keys".

A rotation has three steps: add a new secret, move it to the front, and remove the old one.
Perform each step on one machine, and copy the file to all nodes before the next step. Running nodes reload it.
With --addr or JATAH_ADDR, the command rejects a step that would cut a member off.`

// secretFlags are the flags of new, list and rotate.
type secretFlags struct {
	node api
	file string
}

func secretCommand() *cobra.Command {
	var f secretFlags
	cmd := &cobra.Command{
		Use:        "secret",
		SuggestFor: []string{"key"},
		Short:      "generate and rotate the cluster's secrets",
		Long:       secretHelp,
		RunE:       needsSubcommand,
	}
	f.node.register(cmd)
	cmd.PersistentFlags().StringVar(&f.file, "file", "", "`name` of a file of secrets, as for secret_file")
	add := func(name, summary string, run func(*cobra.Command, []string) error) {
		cmd.AddCommand(&cobra.Command{Use: name, Short: summary, RunE: run})
	}
	add("new", "print a new secret", printNewSecret)
	add("list", "print the fingerprints of the secrets of --file, or of all nodes at --addr", f.list)
	add("rotate", "perform the next step of a rotation in --file", f.rotate)
	return cmd
}

func printNewSecret(cmd *cobra.Command, _ []string) error {
	_, err := fmt.Fprintln(cmd.OutOrStdout(), base64.StdEncoding.EncodeToString(newSecret()))
	return err
}

// members returns the members that the node sees alive.
func (f *secretFlags) members(ctx context.Context) ([]bodies.Member, error) {
	v, err := fetch[bodies.Cluster](ctx, &f.node, "/v1/cluster")
	if err != nil {
		return nil, err
	}
	return allAlive(v)
}

// allAlive returns the live members. It fails if there may be others, because a rotation could cut those off.
func allAlive(v bodies.Cluster) (alive []bodies.Member, err error) {
	for _, m := range v.Members {
		if m.Self && m.IsInstance && !m.Leased {
			return nil, fmt.Errorf("%s is on its own, and cannot list the members: use the address of a server", m.Name)
		}
		switch m.State {
		case inspect.Alive:
			alive = append(alive, m)
		case inspect.Failed:
			// A failed member may come back with its old secrets.
			return nil, fmt.Errorf("%s has failed: bring it back, or run `jatah forget %s` if it is gone for good",
				m.Name, m.Name)
		}
	}
	if len(alive) < v.K {
		return nil, fmt.Errorf("%s sees only %d of the %d members: retry in a few seconds, or run `jatah doctor`",
			v.Node, len(alive), v.K)
	}
	return alive, nil
}

func (f *secretFlags) list(cmd *cobra.Command, _ []string) error {
	if f.file == "" && !f.node.given {
		return usagef("needs --file, --addr (or JATAH_ADDR), or both")
	}
	if f.file != "" {
		s, err := readSecrets(f.file)
		if err != nil {
			return err
		}
		for i, fp := range s.fingerprints() {
			word := "accepted"
			if i == 0 {
				word = "used"
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s: %s %s\n", f.file, fp, word)
		}
	}
	if !f.node.given {
		return nil
	}
	members, err := f.members(cmd.Context())
	if err != nil {
		return err
	}
	tab := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(tab, "NODE\tUSES\tACCEPTS ALSO")
	for _, m := range members {
		uses, also := "-", "-"
		if len(m.Secrets) > 0 {
			uses, also = m.Secrets[0], cmp.Or(strings.Join(m.Secrets[1:], " "), "-")
		}
		fmt.Fprintf(tab, "%s\t%s\t%s\n", m.Name, uses, also)
	}
	return tab.Flush()
}

// rotate makes the next step of a rotation. If it knows a node, it first checks that all members have the last step.
func (f *secretFlags) rotate(cmd *cobra.Command, _ []string) error {
	if f.file == "" {
		return usagef("needs --file with the path of secret_file")
	}
	s, err := readSecrets(f.file)
	if err != nil {
		return err
	}
	if len(s.secrets) > 2 {
		return fmt.Errorf("%s has %d secrets: rotate replaces only one; remove the unused secrets by hand "+
			"(`jatah secret list --addr` shows which are in use)", f.file, len(s.secrets))
	}
	if f.node.given {
		members, err := f.members(cmd.Context())
		if err != nil {
			return err
		}
		if err := s.checkMembers(members); err != nil {
			return err
		}
	}
	step, err := s.nextStep()
	if err != nil {
		return err
	}
	if err := s.write(step.lines); err != nil {
		return err
	}
	next := "run this command again for the next step"
	if step.number == rotationSteps {
		next = "the change is complete"
	}
	fmt.Fprintf(cmd.OutOrStdout(), "step %d of %d: %s.\n", step.number, rotationSteps, step.result)
	fmt.Fprintf(cmd.OutOrStdout(),
		"Now copy %s to every other node. Wait until `jatah secret list --addr ADDRESS` shows it everywhere. Then %s.\n",
		f.file, next)
	return nil
}
