package clusterctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/textfile"
)

// movesShownMax limits the moves that Status lists, unless it lists all partitions.
const movesShownMax = 20

// Status prints the health of the cluster, its problems, its nodes, the oldest open transactions and the moves in
// progress. If c.Partitions is set, it also lists all partitions. If the queried node is still starting, Status prints
// the health and returns an error.
func (c *Client) Status(ctx context.Context) error {
	s, err := fetch[engine.ClusterStatus](ctx, c, http.MethodGet, "/cluster", nil)
	if errors.As(err, new(*url.Error)) || errors.Is(err, errLogin) { // the next request would fail too
		return err
	}
	health, _ := fetch[engine.Health](ctx, c, http.MethodGet, "/cluster/health", nil) // nil from an older node
	if err != nil {
		if health != nil && !c.JSON {
			printHealth(c.Out, health)
		}
		return err
	}
	if health != nil {
		addHealth(s, health)
	}
	if c.JSON {
		enc := json.NewEncoder(c.Out)
		enc.SetIndent("", "  ")
		return enc.Encode(s)
	}
	if err := printStatus(c.Out, s); err != nil {
		return err
	}
	return printPartitions(c.Out, s, c.Partitions)
}

// addHealth adds the health to s. Without a majority, the metadata still says that dead nodes serve, lead and are in
// sync, so addHealth corrects these fields for the nodes that are down.
func addHealth(s *engine.ClusterStatus, h *engine.Health) {
	s.Health, s.Stale = h, s.Stale || h.Stale
	down := map[ids.NodeID]bool{}
	for _, n := range h.Nodes {
		down[n.Node] = n.State == engine.StateDown
	}
	for i := range s.Brokers {
		if b := &s.Brokers[i]; down[b.Node] && b.State != "fenced" {
			b.State, b.Leads = engine.StateDown, 0
		}
	}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if down[p.Leader] {
			p.Leader = 0
		}
		p.ISR = slices.DeleteFunc(p.ISR, func(n ids.NodeID) bool { return down[n] })
		p.Offline = slices.DeleteFunc(slices.Clone(p.Replicas), func(n ids.NodeID) bool {
			return !down[n] && !slices.Contains(p.Offline, n)
		})
	}
}

// printHealth prints the summary and the problems.
func printHealth(w io.Writer, h *engine.Health) {
	text := textfile.PrintableLine
	fmt.Fprintln(w, text(h.Summary))
	for _, p := range h.Problems {
		fmt.Fprintf(w, "\n%s\n", text(p.Title))
		for _, detail := range p.Details {
			fmt.Fprintf(w, "  %s\n", text(detail))
		}
		if p.More() > 0 {
			fmt.Fprintf(w, "  There are %d more.\n", p.More())
		}
		fmt.Fprintf(w, "  What to do: %s See %q in docs/runbook.md.\n", text(p.Action), p.Title)
	}
	fmt.Fprintln(w)
}

// printStatus prints the health, the nodes, and the gossip state of the queried node.
func printStatus(w io.Writer, s *engine.ClusterStatus) error {
	t, text := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0), textfile.PrintableLine
	if s.Health != nil {
		printHealth(t, s.Health)
	} else if s.Controller == 0 {
		fmt.Fprintf(t, "critical: no majority; node %d knows no controller\n", s.Seen)
	}
	fmt.Fprintf(t, "cluster %s, level %d, controller %s, seen by node %d\n",
		text(s.ID), max(s.Level, 1), formatNode(s.Controller), s.Seen)
	if s.Stale || s.Controller == 0 {
		fmt.Fprintln(t, "This node has no current metadata, so its lists of nodes and replicas may be out of date.")
	}
	if s.Upgrade != "" {
		fmt.Fprintln(t, text(s.Upgrade))
	}
	fmt.Fprintln(t, "\nNODE\tSTATE\tKAFKA\tADMIN\tRACK\tLEADS\tHOLDS\tDISK FREE\tVERSION")
	for _, b := range s.Brokers {
		disk, version := "unknown", ""
		if s.Health != nil {
			for _, n := range s.Health.Nodes {
				if n.Node == b.Node {
					b.State = n.State
					b.Leads = n.Leads
					version = n.Version
				}
				if n.Node == b.Node && n.Disk.FreeBytes >= 0 && n.Disk.SizeBytes > 0 {
					disk = FormatBytes(n.Disk.FreeBytes) + " of " + FormatBytes(n.Disk.SizeBytes)
				}
			}
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\t%d\t%d\t%s\t%s\n",
			b.Node, text(b.State), text(b.Kafka), text(b.Admin), text(b.Rack), b.Leads, b.Holds, disk,
			text(cmp.Or(version, "unknown")))
	}
	printGossip(t, s)
	if s.Health != nil {
		printDiskUse(t, s.Health)
		printOwners(t, s.Health)
		printFallbacks(t, s.Health)
	}
	if s.Health != nil && s.Health.OpenTransactions > 0 {
		printTransactions(t, s.Health)
	}
	return t.Flush()
}

// printFallbacks prints what the kernel or the file system of each node lacks.
func printFallbacks(w io.Writer, h *engine.Health) {
	separator := "\n"
	for _, n := range h.Nodes {
		for _, f := range n.Fallbacks {
			fmt.Fprintf(w, "%sNode %d runs without %s.\n", separator, n.Node, textfile.PrintableLine(f.String()))
			separator = ""
		}
	}
}

// printDiskUse prints who has used each node's disk, and names the disks that were the bottleneck.
func printDiskUse(w io.Writer, h *engine.Health) {
	header, notes := "\nDISK (LAST MINUTE)\tLIMIT\tOPS/S\tTO SORT\tUSED BY\n", ""
	for _, n := range h.Nodes {
		use, limit := n.DiskUse, "unknown"
		if use == nil {
			continue
		}
		if use.LimitBytesPerSecond > 0 {
			limit = FormatBytes(use.LimitBytesPerSecond) + "/s"
		}
		classes := use.Busiest()
		for i, class := range classes {
			classes[i] = textfile.PrintableLine(class) + " " + FormatBytes(use.BytesPerSecond[class]) + "/s"
		}
		fmt.Fprintf(w, "%snode %d\t%s\t%d\t%s\t%s\n", header, n.Node, limit, use.OpsPerSecond,
			FormatBytes(use.UnsortedBytes), cmp.Or(strings.Join(classes, ", "), "nothing"))
		header = ""
		if use.Bottleneck {
			notes += fmt.Sprintf("The disk of node %d was the bottleneck for %d %% of the time.\n", n.Node,
				use.SaturatedPercent)
		}
	}
	if notes != "" {
		fmt.Fprintf(w, "%sSee \"The disk is the bottleneck\" in docs/runbook.md.\n", notes)
	}
}

// printOwners prints who owns each node's heap and files.
func printOwners(w io.Writer, h *engine.Health) {
	header, text := "\nSPACE\tUSED\tOWNERS\n", textfile.PrintableLine
	for _, n := range h.Nodes {
		if n.Usage == nil {
			continue
		}
		heap := n.Usage.Heap
		disk := n.Usage.Disk
		limit := ""
		if n.Usage.MemoryLimitBytes > 0 {
			limit = " of " + FormatBytes(n.Usage.MemoryLimitBytes)
		}
		fmt.Fprintf(w, "%snode %d heap\t%s%s\t%s\n", header, n.Node, FormatBytes(heap.Sum()), limit,
			text(heap.String()))
		fmt.Fprintf(w, "node %d files\t%s\t%s\n", n.Node, FormatBytes(disk.Sum()), text(disk.String()))
		header = ""
	}
}

// printTransactions prints the number of open transactions and the oldest of them.
func printTransactions(w io.Writer, h *engine.Health) {
	text := textfile.PrintableLine
	fmt.Fprintf(w, "\nopen transactions: %d; the oldest are:\n", h.OpenTransactions)
	fmt.Fprintln(w, "TRANSACTIONAL ID\tSTATE\tAGE\tTOPICS")
	for _, t := range h.Transactions {
		topics := strings.Join(t.Topics, ",")
		if t.MoreTopics > 0 {
			topics += fmt.Sprintf(" and %d more", t.MoreTopics)
		}
		age := time.Duration(t.AgeMS/1000) * time.Second
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", text(t.ID), text(t.State), age, text(topics))
	}
}

// printGossip prints what the queried node has learned by probing. A node's load in gossip may be old, so it is shown
// only if the queried node is too old to report the health.
func printGossip(w io.Writer, s *engine.ClusterStatus) {
	text, loadHeader := textfile.PrintableLine, ""
	if s.Health == nil {
		loadHeader = "\tLEADS\tHOLDS\tBYTES IN/S\tDISK FREE GB"
	}
	if len(s.Gossip) > 0 { // a single node has no gossip
		fmt.Fprintln(w, "\nNODE (GOSSIP)\tSTATE\tFOR\tRAFT\tKAFKA\tRACK"+loadHeader)
	}
	for _, m := range s.Gossip {
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s",
			m.Node, m.State, time.Since(m.Since).Round(time.Second), text(m.Peer), text(m.Kafka), text(m.Rack))
		if s.Health == nil {
			l := m.Load
			fmt.Fprintf(w, "\t%d\t%d\t%d\t%.1f", l.Leaders, l.Replicas, l.InBytes, float64(l.DiskFree)/1e9)
		}
		fmt.Fprintln(w)
	}
}

// printPartitions prints all partitions, or only the first partitions that are being moved.
func printPartitions(w io.Writer, s *engine.ClusterStatus, all bool) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	var shown, moves int
	policies := map[string]string{}
	for i := 0; s.Health != nil && i < len(s.Health.Topics); i++ {
		policies[s.Health.Topics[i].Name] = textfile.PrintableLine(s.Health.Topics[i].CleanupPolicy)
	}
	for _, p := range s.Partitions {
		moving := ""
		if len(p.Adding)+len(p.Removing) > 0 {
			moving = fmt.Sprintf("+%s -%s", formatNodes(p.Adding), formatNodes(p.Removing))
			moves++
		}
		if !all && (moving == "" || moves > movesShownMax) {
			continue
		}
		if shown == 0 {
			fmt.Fprintln(t, "\nTOPIC\tPARTITION\tLEADER\tEPOCH\tREPLICAS\tIN SYNC\tOFFLINE\tMOVING\tCLEANUP")
		}
		shown++
		fmt.Fprintf(t, "%s\t%d\t%s\t%d\t%s\t%s\t%s\t%s\t%s\n", textfile.PrintableLine(p.Topic), p.Partition,
			formatNode(p.Leader), p.Epoch, formatNodes(p.Replicas), formatNodes(p.ISR), formatNodes(p.Offline), moving,
			policies[p.Topic])
	}
	if shown < len(s.Partitions) {
		fmt.Fprintf(t, "\npartitions: %d, being moved: %d; --partitions lists them all\n", len(s.Partitions), moves)
	}
	return t.Flush()
}

func formatNode(n ids.NodeID) string {
	if n == 0 {
		return "unknown"
	}
	return fmt.Sprint(n)
}

func formatNodes(list []ids.NodeID) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(list), " ", ","), "[]")
}

// FormatBytes formats a number of bytes in kB, MB or GB.
func FormatBytes(bytes int64) string {
	if bytes < 1e6 {
		return fmt.Sprintf("%.1f kB", float64(bytes)/1e3)
	}
	if bytes < 1e9 {
		return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
	}
	return fmt.Sprintf("%.1f GB", float64(bytes)/1e9)
}
