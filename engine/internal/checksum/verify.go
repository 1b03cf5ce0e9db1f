package checksum

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/internal/crc32c"
)

// Compared is the result of CompareReplicas for one partition.
type Compared struct {
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	Replicas  []Checksum    `json:"replicas"` // the replicas that answered, sorted by node
	Same      bool          `json:"same"`     // all replicas answered with the same checksum
	Problem   string        `json:"problem,omitempty"`
	// Damage lists all damaged data by node. The nodes have begun to repair it.
	Damage map[ids.NodeID][]admin.Damage `json:"damage,omitempty"`
	// Copying lists the nodes whose replicas were not compared, because they are still receiving the records.
	Copying []ids.NodeID `json:"copying,omitempty"`
	// Compacting means that log compaction changed the partition during each attempt, so that not all replicas could be
	// compared. No other problem was found.
	Compacting bool `json:"compacting,omitempty"`
}

// cluster holds the fields of the response of GET /cluster that a comparison needs.
type cluster struct {
	Brokers []struct {
		Node  ids.NodeID
		Admin string
	}
	Partitions []layout
}

type layout struct {
	Topic         string
	Partition     ids.Partition
	Leader        ids.NodeID
	Replicas, ISR []ids.NodeID
}

// CompareReplicas compares the checksums of each partition's replicas. See engine.CompareReplicas for details.
func CompareReplicas(ctx context.Context, client *http.Client, addr, topic string, report func(*Compared)) ([]Compared,
	error) {
	var s cluster
	if err := getJSON(ctx, client, addr, "/cluster", nil, &s); err != nil {
		return nil, err
	}
	at := map[ids.NodeID]string{}
	for _, b := range s.Brokers {
		at[b.Node] = b.Admin
	}
	var out []Compared
	for i := range s.Partitions {
		if p := &s.Partitions[i]; topic == "" || p.Topic == topic {
			out = append(out, comparePartition(ctx, client, at, p))
			if report != nil {
				report(&out[len(out)-1])
			}
		}
	}
	if topic != "" && len(out) == 0 {
		return nil, fmt.Errorf("no topic %q", topic)
	}
	return out, ctx.Err()
}

const (
	// compareAttemptsMax limits how often log compaction may interrupt the comparison of one part of a partition.
	compareAttemptsMax = 5
	// partBytes is the size of such a part.
	partBytes = 16 << 20
)

// comparePartition asks each replica of p for its checksum. The map argument holds the admin address of each node. If a
// node cannot be reached, its address is cleared, so that the node is not asked again.
//
// A large partition may be compacted all the time, but each step changes only a small range. After an interruption, the
// replicas are therefore compared in parts. The result's CRC32C is then the checksum of the parts' checksums.
func comparePartition(ctx context.Context, client *http.Client, at map[ids.NodeID]string, p *layout) Compared {
	var done []Checksum // the sum of the parts so far, by node
	for attempt, first := 1, true; ; attempt, first = attempt+1, false {
		query := url.Values{"topic": {p.Topic}, "partition": {strconv.Itoa(int(p.Partition))}}
		if first { // the search for damage would make the later attempts slower, and so more likely to fail
			query.Set("damage", "1")
		} else {
			query.Set("part", strconv.Itoa(partBytes))
			if done != nil {
				query.Set("from", strconv.FormatInt(int64(done[0].To), 10))
			}
		}
		out, problems := collectChecksums(ctx, client, at, p, query)
		slices.SortFunc(out.Replicas, func(a, b Checksum) int { return int(a.Node - b.Node) })
		for _, r := range out.Replicas {
			if first := out.Replicas[0]; !r.equals(first) {
				problems = append(problems, fmt.Sprintf("nodes %d and %d hold different bytes in [%d, %d)",
					first.Node, r.Node, r.From, r.To))
			}
		}
		out.Compacting = out.Compacting && len(problems) == 0
		switch {
		case out.Compacting && attempt < compareAttemptsMax:
			continue
		case out.Compacting:
			problems = append(problems,
				fmt.Sprintf("not compared: log compaction changed the partition during each of %d attempts", attempt))
		case len(problems)+len(out.Replicas) == 0:
			problems = append(problems, "no replica could be read")
		case len(problems) == 0 && !first:
			more := out.Replicas[0].Bytes >= partBytes
			out.Replicas = joinParts(done, out.Replicas)
			if more {
				done, attempt = out.Replicas, 0
				continue
			}
		}
		out.Problem = strings.Join(problems, "; ")
		out.Same = out.Problem == ""
		return out
	}
}

func (c *Checksum) equals(other Checksum) bool {
	return c.CRC32C == other.CRC32C && c.Bytes == other.Bytes
}

// joinParts extends the checksums of a part, which are equal, to the parts before it.
func joinParts(before, part []Checksum) []Checksum {
	for i := 0; i < len(part) && before != nil; i++ {
		c := &part[i]
		c.From, c.Bytes = before[0].From, before[0].Bytes+c.Bytes
		c.CRC32C = crc32c.Update(before[0].CRC32C, binary.BigEndian.AppendUint32(nil, c.CRC32C))
	}
	return part
}

// collectChecksums asks each replica once. If a checksum differs and belongs to another generation, the result
// has Compacting set instead.
func collectChecksums(ctx context.Context, client *http.Client, at map[ids.NodeID]string, p *layout,
	query url.Values) (out Compared, problems []string) {
	out = Compared{Topic: p.Topic, Partition: p.Partition}
	// The leader is asked first, and its answer sets the offset range. A follower's log start is never later than the
	// leader's.
	order := slices.Clone(p.Replicas)
	slices.SortFunc(order, func(a, b ids.NodeID) int {
		switch {
		case a == p.Leader:
			return -1
		case b == p.Leader:
			return 1
		}
		return int(a - b)
	})
	changed := false
	for _, node := range order {
		if at[node] == "" {
			problems = append(problems, fmt.Sprintf("node %d did not answer an earlier request", node))
			continue
		}
		var sum checked
		err := getJSON(ctx, client, at[node], "/checksum", query, &sum)
		if _, unreachable := errors.AsType[net.Error](err); unreachable {
			at[node] = ""
		}
		differs := len(out.Replicas) > 0 && !sum.equals(out.Replicas[0])
		interrupted := changed || sum.Changed // by log compaction, on this replica or on an earlier replica
		switch refusal, _ := errors.AsType[*statusError](err); {
		case refusal.lacksRecords() && !slices.Contains(p.ISR, node):
			out.Copying = append(out.Copying, node)
		case refusal != nil && refusal.code == http.StatusPreconditionFailed:
			out.Compacting = true
		case err != nil:
			problems = append(problems, fmt.Sprintf("node %d: %v", node, err))
		case sum.Node != node: // happens if nodes on different machines all use 127.0.0.1:9292
			problems = append(problems,
				fmt.Sprintf("cannot reach node %d: its admin address %s leads to node %d; start "+
					"it with an --admin address that other machines can reach", node, at[node], sum.Node))
		case len(sum.Damage) > 0:
			if out.Damage == nil {
				out.Damage = map[ids.NodeID][]admin.Damage{}
			}
			out.Damage[node] = sum.Damage
			problems = append(problems, fmt.Sprintf("node %d has damaged data", node))
		case differs && (interrupted || sum.Generation != out.Replicas[0].Generation):
			out.Compacting = true
		default:
			changed = interrupted
			if query.Has("part") { // the other replicas must read the whole part
				query.Set("part", strconv.Itoa(math.MaxInt))
			}
			query.Set("generation", fmt.Sprint(sum.Generation))
			query.Set("from", strconv.FormatInt(int64(sum.From), 10))
			query.Set("to", strconv.FormatInt(int64(sum.To), 10))
			out.Replicas = append(out.Replicas, sum.Checksum)
		}
	}
	return out, problems
}

// statusError is a response whose HTTP status is not 200.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

// lacksRecords reports whether a node has answered that it does not hold the requested records. e may be nil.
func (e *statusError) lacksRecords() bool {
	return e != nil && (e.code == http.StatusNotFound || e.code == http.StatusConflict)
}

// getJSON sends a GET request to a node's admin address and decodes the JSON response.
func getJSON(ctx context.Context, client *http.Client, addr, page string, query url.Values, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+page+"?"+query.Encode(), nil)
	if err != nil {
		return fmt.Errorf("request to %s failed: %w", addr, err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("request to %s failed: %w", addr, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		return &statusError{resp.StatusCode, strings.TrimSpace(string(b))}
	}
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		return fmt.Errorf("request to %s%s failed: %w", addr, page, err)
	}
	return nil
}
