package clusterctl

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dyno/engine/admin"
)

// Rebalance holds the options of a request to redistribute replicas among the nodes.
type Rebalance struct {
	Empty  []string // IDs of nodes whose replicas all move to other nodes
	Join   int32    // if not 0, plan as if this node had joined the cluster
	DryRun bool     // print the plan without executing it
	Cancel bool     // cancel all moves in progress instead of planning
}

// Rebalance requests a rebalance plan and prints it. It does not wait for the replicas to move.
func (c *Client) Rebalance(ctx context.Context, r Rebalance) error {
	if r.Cancel {
		return c.relay(ctx, http.MethodPost, "/cluster/rebalance", c.rebalanceQuery(r))
	}
	return show(ctx, c, http.MethodPost, "/cluster/rebalance", c.rebalanceQuery(r), printPlan)
}

func (c *Client) rebalanceQuery(r Rebalance) url.Values {
	q := url.Values{}
	for key, set := range map[string]bool{"dry": r.DryRun, "cancel": r.Cancel, "fewer_racks": c.FewerRacks} {
		if set {
			q.Set(key, "true")
		}
	}
	if len(r.Empty) > 0 {
		q.Set("empty", strings.Join(r.Empty, ","))
	}
	if r.Join != 0 {
		q.Set("join", fmt.Sprint(r.Join))
	}
	return q
}

func printPlan(w io.Writer, p *admin.Plan) error {
	if p.Count == 0 {
		_, err := fmt.Fprintln(w, "no replica needs to move")
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "%d partitions to change, %d replicas to copy: %s", p.Count, p.Replicas, FormatBytes(p.Bytes))
	const yearSeconds = 365 * 24 * 3600
	if p.Seconds >= 2*yearSeconds { // A Duration overflows at 292 years.
		fmt.Fprintf(t, ", which takes at least %d years", int64(p.Seconds/yearSeconds))
	} else if p.Seconds >= 1 {
		fmt.Fprintf(t, ", which takes at least %v", time.Duration(p.Seconds*float64(time.Second)).Round(time.Second))
	}
	fmt.Fprintln(t, "\n\nNODE\tREPLICAS\tLEADERS\tBYTES")
	for _, n := range p.Nodes {
		fmt.Fprintf(t, "%d\t%d -> %d\t%d -> %d\t%s -> %s\n", n.Node, n.Before.Replicas, n.After.Replicas,
			n.Before.Leaders, n.After.Leaders, FormatBytes(n.Before.Bytes), FormatBytes(n.After.Bytes))
	}
	fmt.Fprintln(t, "\nTOPIC\tPARTITION\tFROM\tTO\tCOPIED")
	for _, m := range p.Moves {
		copied := int64(0)
		for _, n := range m.To {
			if !slices.Contains(m.From, n) {
				copied += m.Bytes
			}
		}
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\n",
			m.Topic, m.Partition, formatNodes(m.From), formatNodes(m.To), FormatBytes(copied))
	}
	if more := p.Count - len(p.Moves); more > 0 {
		fmt.Fprintf(t, "and %d more\n", more)
	}
	return t.Flush()
}
