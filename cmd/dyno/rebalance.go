//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dyno/engine/admin"

	"github.com/spf13/cobra"
)

func newClusterRebalance(address *string) *cobra.Command {
	var empty []string
	var dry, cancel, asJSON, fewerRacks bool
	cmd := &cobra.Command{
		Use:   "rebalance [--empty 4] [--dry-run] | --cancel",
		Short: "Spread replicas, leaders and bytes evenly over the nodes, or empty some",
		Long: `Spread replicas, leaders and bytes evenly over the nodes, with as few copies as that needs and over as many racks as there are.
It prints the plan and returns when that is recorded; dyno cluster status shows what is still moving. Clients go on
meanwhile. A node that is down keeps what it has. While replicas move there is no other plan.`,
		Example: "  dyno cluster rebalance --dry-run     # only show the plan\n" +
			"  dyno cluster rebalance               # after a node has come\n" +
			"  dyno cluster rebalance --empty 4     # before node 4 goes\n" +
			"  dyno cluster rebalance --cancel      # what still moves stays where it was",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := url.Values{}
			switch {
			case cancel && (dry || asJSON || len(empty) > 0):
				return usageError("--cancel goes alone")
			case cancel:
				v.Set("cancel", "true")
			case dry:
				v.Set("dry", "true")
			}
			if len(empty) > 0 {
				v.Set("empty", strings.Join(empty, ","))
			}
			if fewerRacks {
				v.Set("fewer_racks", "true")
			}
			b, err := ask(cmd.Context(), http.MethodPost, *address, "/cluster/rebalance", v)
			if err != nil {
				return err
			}
			if cancel || asJSON {
				_, err := cmd.OutOrStdout().Write(b)
				return err
			}
			var p admin.Plan
			if err := json.Unmarshal(b, &p); err != nil {
				return nodeError(fmt.Errorf("%s answers something else: %w", *address, err))
			}
			return printPlan(cmd.OutOrStdout(), &p)
		},
	}
	cmd.Flags().StringSliceVar(&empty, "empty", nil, "ids of nodes that are to hold nothing, until --cancel")
	fewerRacksFlag(cmd, &fewerRacks)
	cmd.Flags().BoolVar(&dry, "dry-run", false, "show the plan, and move nothing")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "take back all moves under way; emptied nodes take replicas again")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func fewerRacksFlag(cmd *cobra.Command, to *bool) {
	cmd.Flags().BoolVar(to, "fewer-racks", false, "empty the last node of a rack or site, too: partitions are on fewer of them afterwards")
}

func printPlan(w io.Writer, p *admin.Plan) error {
	if p.Count == 0 {
		_, err := fmt.Fprintln(w, "nothing has to move")
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "%d partitions change, %d replicas are copied: %s", p.Count, p.Replicas, size(p.Bytes))
	if p.Seconds >= 1 {
		fmt.Fprintf(t, ", in %v at the least", time.Duration(p.Seconds*float64(time.Second)).Round(time.Second))
	}
	fmt.Fprintln(t, "\n\nNODE\tREPLICAS\tLEADERS\tBYTES")
	for _, n := range p.Nodes {
		fmt.Fprintf(t, "%d\t%d -> %d\t%d -> %d\t%s -> %s\n", n.Node, n.Before.Replicas, n.After.Replicas,
			n.Before.Leaders, n.After.Leaders, size(n.Before.Bytes), size(n.After.Bytes))
	}
	fmt.Fprintln(t, "\nTOPIC\tPARTITION\tFROM\tTO\tCOPIED")
	for _, m := range p.Moves {
		copied := int64(0)
		for _, n := range m.To {
			if !slices.Contains(m.From, n) {
				copied += m.Bytes
			}
		}
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\n", m.Topic, m.Partition, nodes(m.From), nodes(m.To), size(copied))
	}
	if more := p.Count - len(p.Moves); more > 0 {
		fmt.Fprintf(t, "and %d more\n", more)
	}
	return t.Flush()
}

// size is a number of bytes for people.
func size(bytes int64) string {
	if bytes < 1e6 {
		return fmt.Sprintf("%.1f kB", float64(bytes)/1e3)
	}
	if bytes < 1e9 {
		return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
	}
	return fmt.Sprintf("%.1f GB", float64(bytes)/1e9)
}
