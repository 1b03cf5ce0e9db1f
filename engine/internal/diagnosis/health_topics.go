package diagnosis

import (
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
)

// TopicHealth describes one topic. Its size and rates are sums over the nodes that have reported.
type TopicHealth struct {
	Name       string      `json:"name"`
	Partitions int         `json:"partitions"`
	Replicas   int         `json:"replicas"`
	NoLeader   int         `json:"no_leader"`   // partitions without a leader
	OutOfSync  int         `json:"out_of_sync"` // other partitions with a replica that is down or behind
	Bytes      int64       `json:"bytes"`       // of all replicas
	Rates      admin.Rates `json:"rates"`
	// CleanupPolicy is the effective cleanup.policy: delete, compact or "compact,delete". It is empty if it is unknown.
	CleanupPolicy string `json:"cleanup_policy,omitempty"`
}

// PartitionHealth describes one partition.
type PartitionHealth struct {
	Topic      string        `json:"topic"`
	Partition  ids.Partition `json:"partition"`
	Leader     ids.NodeID    `json:"leader"` // 0 if no node that answers leads the partition
	Replicas   []ids.NodeID  `json:"replicas"`
	OutOfSync  []ids.NodeID  `json:"out_of_sync,omitempty"` // down or behind
	Adding     []ids.NodeID  `json:"adding,omitempty"`
	Removing   []ids.NodeID  `json:"removing,omitempty"`
	Rebuilding []ids.NodeID  `json:"rebuilding,omitempty"` // nodes that have lost their replica and copy it again
}

// replicaCounts holds the numbers of a node's replicas. The count behind is 0 for a node that does not serve.
type replicaCounts struct{ holds, leads, behind int }

func (a *assessment) checkTopics() {
	reports := map[ids.TopicID]map[ids.NodeID]admin.TopicReport{}
	for id, r := range a.answers {
		for _, t := range r.Topics {
			if reports[t.ID] == nil {
				reports[t.ID] = map[ids.NodeID]admin.TopicReport{}
			}
			reports[t.ID][id] = t
		}
	}
	for _, t := range a.image.Topics() {
		out := TopicHealth{Name: t.Name, Partitions: len(t.Partitions), Replicas: t.RF()}
		leaders := map[ids.Partition]ids.NodeID{}
		for id, r := range reports[t.ID] {
			out.Bytes += r.Bytes
			out.Rates.RecordsIn += r.Rates.RecordsIn
			out.Rates.BytesIn += r.Rates.BytesIn
			out.Rates.BytesOut += r.Rates.BytesOut
			for _, l := range r.Led {
				leaders[l.Partition] = id
			}
		}
		a.checkPartitions(t, &out, leaders)
		if backup := metadata.RestoredBackup(t.Configs[metadata.RestoreKey]); backup != "" {
			a.add(restoreUnfinished, "Topic %s is closed until backup %s is restored.", t.Name, displayName(backup))
		}
		a.Topics = append(a.Topics, out)
	}
}

// checkPartitions checks the partitions of one topic. leaders holds the nodes that report leading them.
func (a *assessment) checkPartitions(t *metadata.Topic, out *TopicHealth, leaders map[ids.Partition]ids.NodeID) {
	var minInSync, tooFew, refusing int
	var refusal string
	if a.configs != nil {
		settings := a.configs.TopicSettings(t)
		minInSync, out.CleanupPolicy = settings.MinInsyncReplicas, cleanupPolicy(&settings)
	}
	for i := range t.Partitions {
		p := a.checkPartition(&t.Partitions[i], leaders[ids.Partition(i)])
		p.Topic, p.Partition = t.Name, ids.Partition(i)
		a.checkLed(p.Topic, p.Partition, p.Leader)
		if p.Leader == 0 {
			out.NoLeader++
		} else if len(p.OutOfSync) > 0 {
			out.OutOfSync++
		}
		if why := a.led[t.Name][p.Partition].Refusal; why != "" {
			refusing, refusal = refusing+1, why
		} else if p.Leader != 0 && len(p.Replicas)-len(p.OutOfSync) < minInSync {
			tooFew++ // records wait, because the leader has not yet noticed that a node is down
		}
		if t.Partitions[i].Target != nil || len(p.Rebuilding) > 0 {
			a.Moves = append(a.Moves, p)
		}
		a.partitions = append(a.partitions, p)
	}
	if out.NoLeader > 0 {
		a.add(noLeader, "Topic %s has no leader for %d of its %d partitions.", t.Name, out.NoLeader, out.Partitions)
	}
	if refusing > 0 {
		a.add(tooFewReplicas, "Topic %s rejects records in %d of its %d partitions (%s).",
			t.Name, refusing+tooFew, out.Partitions, refusal)
	} else if tooFew > 0 {
		a.add(tooFewReplicas, "Topic %s has fewer than %d replicas in sync in %d of its %d partitions.",
			t.Name, minInSync, tooFew, out.Partitions)
	}
}

func cleanupPolicy(s *metadata.Settings) string {
	switch {
	case !s.Compact:
		return "delete"
	case s.CompactOnly:
		return "compact"
	}
	return "compact,delete"
}

func (a *assessment) checkPartition(p *metadata.Partition, leader ids.NodeID) PartitionHealth {
	if leader == 0 && a.answers[p.Leader].older() { // an older node cannot report its leaderships
		leader = p.Leader
	}
	out := PartitionHealth{Leader: leader, Replicas: metastore.NodesOf(p), Adding: p.Adding, Removing: p.Removing}
	for _, lost := range p.Lost {
		out.Rebuilding = append(out.Rebuilding, lost.Node)
	}
	for _, id := range out.Replicas {
		c := a.counts[id]
		c.holds++
		switch {
		case id == leader:
			c.leads++
		case !a.answers[id].serving():
			out.OutOfSync = append(out.OutOfSync, id)
		// The ISR is empty until the first leader publishes it. A new replica is expected to be behind.
		case len(p.ISR) > 0 && !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id):
			out.OutOfSync = append(out.OutOfSync, id)
			c.behind++
		}
		a.counts[id] = c
	}
	return out
}

func formatPartitions(list []ids.Partition) string { return formatNumbered("partition", list) }

func formatNumbered[T ~int32](noun string, list []T) string {
	if len(list) > 1 {
		noun += "s"
	}
	return noun + " " + formatList(list)
}

func formatSeconds(seconds int64) string { return (time.Duration(seconds) * time.Second).String() }

func formatLag(lag int64) string {
	if lag < 0 {
		return "unknown"
	}
	return humanize.Comma(lag)
}
