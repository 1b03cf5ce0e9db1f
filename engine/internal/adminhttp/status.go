package adminhttp

import (
	"cmp"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/usage"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// Status is the response of GET /status: the state of a node and of its replicas.
type Status struct {
	Node      ids.NodeID        `json:"node"`
	Cluster   string            `json:"cluster"`
	Ready     bool              `json:"ready"`
	Error     string            `json:"error,omitempty"`
	DiskFull  bool              `json:"disk_full"`
	LogBytes  int64             `json:"log_bytes"`
	Metadata  GroupStatus       `json:"metadata"`
	Replicas  []PartitionStatus `json:"partitions"`
	KafkaAddr string            `json:"kafka"`
	AdminAddr string            `json:"admin"`
	Damage    []Damage          `json:"damage,omitempty"`
	// ScrubPasses is how often the scrub has read all replicas since the node started.
	ScrubPasses int64          `json:"scrub_passes"`
	DiskUse     *admin.DiskUse `json:"disk_use"`
	Usage       *usage.Report  `json:"usage"`
}

// GroupStatus is the state of the node's replica of one Raft group. Indexes are inclusive.
type GroupStatus struct {
	Group   ids.GroupID   `json:"group"`
	Role    string        `json:"role"`
	Term    ids.Term      `json:"term"`
	Leader  ids.ReplicaID `json:"leader"`
	Commit  ids.LogIndex  `json:"commit"`
	Applied ids.LogIndex  `json:"applied"`
	First   ids.LogIndex  `json:"first"`
	Last    ids.LogIndex  `json:"last"`
}

// PartitionStatus is the state of one partition replica.
type PartitionStatus struct {
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	GroupStatus
	LogStart      ids.Offset `json:"log_start"`
	HighWatermark ids.Offset `json:"high_watermark"`
	LogEnd        ids.Offset `json:"log_end"`
}

// Status returns the current state of the node.
func (n *Parts) Status() Status {
	s := Status{
		Node: n.Dir.Node, Cluster: n.Dir.ClusterID, Ready: n.Life.Ready() == nil,
		DiskFull: n.Storage.WAL.Full(), LogBytes: n.Storage.WAL.Size(), Metadata: groupStatus(n.Meta.Group.Status()),
		KafkaAddr: n.KafkaAddr, AdminAddr: n.AdminAddr, Damage: n.damage(), ScrubPasses: n.Repairer.Stats().ScrubPasses,
		DiskUse: n.diskUse(), Usage: n.Usage(),
	}
	if err := n.Life.Err(); err != nil {
		s.Error = err.Error()
	}
	for _, p := range n.Replicas.List() {
		o := p.Offsets()
		s.Replicas = append(s.Replicas, PartitionStatus{
			Topic: p.Name, Partition: p.Number, GroupStatus: groupStatus(p.Group.Status()),
			LogStart: o.LogStart, HighWatermark: o.HighWatermark, LogEnd: o.LogEnd,
		})
	}
	slices.SortFunc(s.Replicas, func(a, b PartitionStatus) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return s
}

func groupStatus(s multiraft.Status) GroupStatus {
	role := s.State.String()
	if s.Damage != nil {
		role = "damaged"
	}
	return GroupStatus{
		Group: s.Group, Role: role, Term: s.Term, Leader: s.Leader,
		Commit: s.Commit, Applied: s.Applied, First: s.First, Last: s.Last,
	}
}

// LoadMeter returns a function that measures the node's load for gossip. The rate of incoming bytes covers the time
// since the previous call. Only one goroutine may call the returned function.
func (n *Parts) LoadMeter() func() gossip.Load {
	var lastBytes int64
	var lastAt time.Time
	return func() (out gossip.Load) {
		if !n.Life.Serving() {
			return out
		}
		for _, r := range n.Replicas.List() {
			out.Replicas++
			if r.Group.Status().State == replica.Leader {
				out.Leaders++
			}
		}
		bytes, now := n.Kafka.Snapshot().BytesIn, time.Now()
		if !lastAt.IsZero() {
			out.InBytes = int64(float64(bytes-lastBytes) / now.Sub(lastAt).Seconds())
		}
		lastBytes, lastAt = bytes, now
		out.DiskFree = max(0, n.Dir.Free())
		return out
	}
}
