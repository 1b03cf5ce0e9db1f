package clusterctl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
)

const (
	verifyDialTimeout    = 15 * time.Second // includes the name lookup, which takes 5 s for each silent name server
	verifyReplicaTimeout = 10 * time.Minute // how long a node may take to checksum one replica
)

// Verify compares the checksums of all replicas of a topic, or of all topics if topic is empty, and prints the result.
// If replicas are damaged, differ or do not respond, the error has the code exitcode.Violation. If only log
// compaction has prevented a comparison, the code is exitcode.Unavailable.
func (c *Client) Verify(ctx context.Context, topic string) error {
	client, login := c.connect(&http.Transport{
		DialContext: (&net.Dialer{Timeout: verifyDialTimeout}).DialContext, ResponseHeaderTimeout: verifyReplicaTimeout,
		DialTLSContext: c.dialNode,
	})
	defer login.base.CloseIdleConnections()
	done := 0
	list, err := engine.CompareReplicas(ctx, client, c.Admin, topic, func(*engine.Compared) {
		done++
		if c.Terminal {
			fmt.Fprintf(c.Progress, "\r%d partitions read", done)
		}
	})
	if c.Terminal {
		fmt.Fprint(c.Progress, "\r\033[K")
	}
	if err = cmp.Or(login.refused, err); err != nil { // A refused login says nothing about the replicas.
		return exitcode.Wrap(exitcode.Unavailable, err)
	}
	if c.JSON {
		err = json.NewEncoder(c.Out).Encode(list)
	} else {
		err = printChecksums(c.Out, list)
	}
	differ, compacting := 0, 0
	for i := range list {
		if list[i].Compacting {
			compacting++
		} else if !list[i].Same {
			differ++
		}
	}
	if err == nil && differ > 0 {
		err = exitcode.Errorf(exitcode.Violation,
			"%d of %d partitions have replicas that are damaged, differ or did not respond",
			differ, len(list))
	} else if err == nil && compacting > 0 {
		err = exitcode.Errorf(exitcode.Unavailable,
			"%d of %d partitions were not compared, because log compaction kept changing them: "+
				"try again, or raise min.compaction.lag.ms of their topics for a while", compacting, len(list))
	}
	return err
}

func printChecksums(w io.Writer, list []engine.Compared) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "TOPIC\tPARTITION\tREPLICAS\tFROM\tTO\tBYTES\tCRC32C\tVERDICT")
	for _, c := range list {
		verdict := "same"
		if !c.Same {
			verdict = c.Problem
		}
		if len(c.Copying) > 0 {
			verdict += "; still being copied to node " + formatNodes(c.Copying)
		}
		var r engine.Checksum
		if len(c.Replicas) > 0 {
			r = c.Replicas[0]
		}
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t%d\t%d\t%08x\t%s\n",
			c.Topic, c.Partition, len(c.Replicas), r.From, r.To, r.Bytes, r.CRC32C, verdict)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return printFoundDamage(w, list)
}

// printFoundDamage lists each damaged range, if there are any.
func printFoundDamage(w io.Writer, list []engine.Compared) error {
	var rows strings.Builder
	for _, c := range list {
		for _, node := range slices.Sorted(maps.Keys(c.Damage)) {
			for _, d := range c.Damage[node] {
				offsets := "unknown"
				if d.From >= 0 {
					offsets = fmt.Sprintf("%d to %d", d.From, d.To-1)
				}
				fmt.Fprintf(&rows, "%d\t%s\t%d\t%s\t%s\n", node, c.Topic, c.Partition, offsets, d.Reason)
			}
		}
	}
	if rows.Len() == 0 {
		return nil
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "\nNODE\tTOPIC\tPARTITION\tOFFSETS\tDAMAGE\n%s\nThe nodes have begun to repair this damage. "+
		"To follow the repair, run: dyno cluster status\n", &rows)
	return t.Flush()
}
