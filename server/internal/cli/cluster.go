package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

const clusterHelp = `Shows the members, their partitions and leases, and the leader.
This is the view of one node. Other instances and sidecars, and the members that have left, are only
summed up; --json lists them.`

func clusterCommand() *cobra.Command {
	var node api
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "show the members as a node sees them",
		Long:  clusterHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return show(cmd, &node, "/v1/cluster", printCluster)
		},
	}
	node.registerWithJSON(cmd)
	return cmd
}

func printCluster(w io.Writer, v bodies.Cluster) {
	grace := "never"
	if v.Grace.Duration != client.Never {
		grace = v.Grace.String()
	}
	state := "ready"
	if !v.Ready {
		state = "not ready: " + v.Reason
	}
	fmt.Fprintf(w, "as %s sees it (%s): %s, grace %s\n\n", v.Node, state, describeView(v), grace)
	tab := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	hasZones := slices.ContainsFunc(v.Members, func(m bodies.Member) bool { return m.Zone != "" })
	first := "NODE"
	if hasZones {
		first += "\tZONE"
	}
	fmt.Fprintln(tab, first+"\tSTATE\tCLUSTER\tHTTP\tPARTITIONS\tROLE\tLEASE\tVERSION")
	instances := map[string]int{} // by version
	var left []string
	runningFirst := func(a, b bodies.Member) int {
		return display.TrueFirst(a.State == inspect.Alive, b.State == inspect.Alive)
	}
	for _, m := range slices.SortedStableFunc(slices.Values(v.Members), runningFirst) {
		if m.State == inspect.Left {
			left = append(left, m.Name)
			continue
		}
		if m.IsInstance {
			instances[m.Version]++
			if !m.Self {
				continue
			}
		}
		name := m.Name
		if m.Self {
			name += " *"
		}
		if hasZones {
			name += "\t" + cmp.Or(m.Zone, "-")
		}
		state := m.State
		if !m.Since.IsZero() && m.State != inspect.Alive {
			state += " since " + m.Since.Format(time.RFC3339)
		}
		lease := "no"
		if m.Leased {
			lease = "yes"
		}
		fmt.Fprintf(tab, "%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\n",
			name, state, m.Addr, m.HTTP, m.Partitions, roleOf(m, v.Leader), lease, m.Version)
	}
	tab.Flush()
	for _, version := range slices.Sorted(maps.Keys(instances)) {
		fmt.Fprintf(w, "%s, version %s\n", display.Plural(instances[version], "instance"), cmp.Or(version, "unknown"))
	}
	if len(left) > 0 {
		fmt.Fprintf(w, "%s left in the last ten minutes: %s\n", display.Plural(len(left), "member"), display.List(left))
	}
}

// describeView describes the membership view and its leader.
func describeView(v bodies.Cluster) string {
	switch {
	case v.Lease.Duration == client.Never:
		return "it runs alone"
	case v.Epoch == 0:
		return "it has not joined a cluster"
	}
	return fmt.Sprintf("%s, leader %s", display.Plural(v.K, "member"), cmp.Or(v.Leader, "unknown"))
}

func roleOf(m bodies.Member, leader string) string {
	switch {
	case m.IsInstance && !m.Leased:
		return "instance, on its own"
	case m.IsInstance:
		return "instance"
	case !m.InView && m.State == inspect.Alive:
		return "waiting to join"
	case !m.InView:
		return "none"
	case m.Leaving:
		return "leaving"
	}
	role := "owner"
	if m.Partitions == 0 {
		role = "standby"
	}
	if m.Name == leader {
		return role + ", leader"
	}
	return role
}

const forgetHelp = `Tells the cluster that a failed member is dead.
Nodes without a majority then need not wait for grace. Use it only if the process is really gone.`

func forgetCommand() *cobra.Command {
	var node api
	cmd := &cobra.Command{
		Use:               "forget NODE",
		Short:             "stop waiting for a member that will not come back",
		Long:              forgetHelp,
		Args:              exactly("NODE"),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			path := "/v1/forget?node=" + url.QueryEscape(args[0])
			_, err := node.call(cmd.Context(), http.MethodPost, path, nil, http.StatusOK, http.StatusNoContent)
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "forgot %s\n", args[0])
			return nil
		},
	}
	node.register(cmd)
	return cmd
}
