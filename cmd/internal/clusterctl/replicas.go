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

// Move reassigns a partition to the given nodes. The first node becomes the preferred leader. An empty list cancels a
// move in progress.
func (c *Client) Move(ctx context.Context, topic string, partition int32, nodes []string) error {
	return c.post(ctx, "/cluster/move",
		url.Values{"topic": {topic}, "partition": {fmt.Sprint(partition)}, "nodes": {strings.Join(nodes, ",")}})
}

// Transfer transfers the leadership of a partition to its preferred replica.
func (c *Client) Transfer(ctx context.Context, topic string, partition int32) error {
	return c.post(ctx, "/cluster/transfer", url.Values{"topic": {topic}, "partition": {fmt.Sprint(partition)}})
}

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

// Recover prints which data might be lost if the cluster continues without the given nodes. If the argument named
// confirmed is true, Recover also forces the recovery.
func (c *Client) Recover(ctx context.Context, lost []string, confirmed bool) error {
	q := url.Values{"lost": {strings.Join(lost, ",")}}
	if !confirmed {
		q.Set("dry", "true")
	}
	return show(ctx, c, http.MethodPost, "/cluster/recover", q, func(_ io.Writer, l *admin.Loss) error {
		if confirmed {
			return c.printf("%s\nThe cluster continues without nodes %s; see dyno cluster status.\n",
				describeLoss(l), formatNodes(l.Nodes))
		}
		return c.printf("%s\nNothing has changed yet. Add --yes if these nodes will never come back.\n",
			describeLoss(l))
	})
}

func describeLoss(l *admin.Loss) string {
	var b strings.Builder
	list := func(p *admin.Partitions, fate string) {
		if p.Count > 0 {
			fmt.Fprintf(&b, "%d partitions %s: %s", p.Count, fate, strings.Join(p.First, ", "))
			if more := p.Count - len(p.First); more > 0 {
				fmt.Fprintf(&b, " and %d more", more)
			}
			b.WriteByte('\n')
		}
	}
	list(&l.Gone, "have no surviving replica and restart empty")
	list(&l.Behind, "may lose their newest records")
	if l.Metadata {
		b.WriteString("the newest topics, settings and moves may be lost\n")
	}
	if l.Whole > 0 {
		fmt.Fprintf(&b, "%d partitions lose a replica, but no record that was acknowledged with acks=all\n", l.Whole)
	}
	if b.Len() == 0 {
		return "no data is lost\n"
	}
	return b.String()
}
