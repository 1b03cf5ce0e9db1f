package diagnosis

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"dyno/engine/admin"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/repair"
	"dyno/engine/internal/usage"
	"dyno/engine/metadata"
	"dyno/internal/fallback"
	"dyno/internal/mutant"
)

// Health is the response of GET /cluster/health, and the source of the status page and of the health metrics. It is
// based on what the nodes report about themselves, because the metadata cannot change without a majority.
type Health struct {
	State    string     `json:"state"`   // healthy, degraded or critical
	Summary  string     `json:"summary"` // the state and the titles of all problems, in one line
	Problems []Problem  `json:"problems"`
	Cluster  string     `json:"cluster"`
	Seen     ids.NodeID `json:"seen_by"`
	Time     time.Time  `json:"time"`
	// Stale means that this node's metadata may be out of date: the lists of nodes, topics, replicas and moves.
	Stale bool `json:"stale"`
	// Partial means that some nodes have not reported, so their traffic, consumer groups and damage are missing.
	Partial bool `json:"partial"`

	Nodes         []NodeHealth      `json:"nodes"`
	Topics        []TopicHealth     `json:"topics"`
	Groups        []GroupHealth     `json:"groups"` // stuck groups first, then by lag
	GroupsLeftOut int               `json:"groups_left_out"`
	Moves         []PartitionHealth `json:"moves"`
	Damage        []NodeDamage      `json:"damage"`

	// OpenTransactions counts the open transactions. Transactions lists the oldest of them, oldest first.
	OpenTransactions int                 `json:"open_transactions"`
	Transactions     []admin.Transaction `json:"transactions,omitempty"`

	partitions       []PartitionHealth // all partitions
	ownGroupsLeftOut int               // this node's part of GroupsLeftOut
}

// StateDown is the state of a node that does not answer.
const StateDown = "down"

// NodeHealth describes one node.
type NodeHealth struct {
	Node ids.NodeID `json:"node"`
	// State is a value of BrokerStatus.State, or down, starting, "disk full", or unknown (not asked yet).
	State   string     `json:"state"`
	Note    string     `json:"note,omitempty"`
	Kafka   string     `json:"kafka"`
	Admin   string     `json:"admin"`
	Rack    string     `json:"rack,omitempty"`
	Leads   int        `json:"leads"`
	Holds   int        `json:"holds"`
	Disk    admin.Disk `json:"disk"`
	DiskLow bool       `json:"disk_low"`
	Version string     `json:"version,omitempty"` // empty if the node does not report its version
	// AdminName is a DNS name in the certificate of the admin port.
	AdminName string `json:"admin_name,omitempty"`
	// Problems holds the titles of the problems that the node has found in itself.
	Problems []string `json:"problems,omitempty"`
	// DiskUse is nil if the node does not report it. A bottleneck does not affect the health.
	DiskUse *admin.DiskUse `json:"disk_use,omitempty"`
	// Usage says who owns the node's heap and disk. It is nil if the node does not report that.
	Usage *usage.Report `json:"usage,omitempty"`
	// Fallbacks lists what the node's kernel or file system lacks. A fallback does not affect the health.
	Fallbacks []fallback.Fallback `json:"fallbacks,omitempty"`
}

// NodeDamage is damage on one node.
type NodeDamage struct {
	Node ids.NodeID `json:"node"`
	Damage
}

// facts is the input of assess.
type facts struct {
	now     time.Time
	self    ids.NodeID
	image   *metadata.Image
	configs *metadata.View // nil early in the start
	gossip  []gossip.Member
	answers map[ids.NodeID]*answer // one for each node of the cluster
}

// answer is the result of asking one node for its report. If err is not nil, the report is empty.
type answer struct {
	admin.Report
	lags admin.Lags
	err  error
}

// errNotAsked is the answer of the other nodes while this node has not opened its peer port.
var errNotAsked = errors.New("not asked yet")

func (a *answer) older() bool   { return a != nil && errors.Is(a.err, admin.ErrNoReport) }
func (a *answer) running() bool { return a != nil && a.err == nil || a.older() }
func (a *answer) serving() bool { return a.running() && a.NotServing == "" }

// A disk is nearly full if less than diskLowPercent of it is free. A large disk that other programs have filled is not
// nearly full while it has diskAmpleBytes free, and enough room for the node's topics to double.
const (
	diskLowPercent = 15
	diskAmpleBytes = 10e9
	inodesAmple    = 100_000
)

func (a *answer) noInodes() bool {
	return datadir.Inodes{Free: a.Disk.FreeInodes, Total: a.Disk.Inodes}.UsedUp()
}

func (a *answer) diskLow() bool {
	free := a.Disk.FreeBytes
	return free >= 0 && free < a.Disk.SizeBytes/100*diskLowPercent && free < max(diskAmpleBytes, a.topicBytes())
}

func (a *answer) topicBytes() (sum int64) {
	for _, t := range a.Topics {
		sum += t.Bytes
	}
	return sum
}

// assessment holds the intermediate results of assess.
type assessment struct {
	*facts
	Health
	nodes    []ids.NodeID // in ascending order
	found    [kindCount]Problem
	reported []Problem // found by the nodes themselves
	led      admin.Ends
	counts   map[ids.NodeID]replicaCounts
}

// assess derives the health of the cluster from the facts. It reads no clock and does no I/O.
func assess(f *facts) *Health {
	own := f.answers[f.self]
	a := &assessment{
		facts: f, nodes: slices.Sorted(maps.Keys(f.answers)),
		led: f.ends(), counts: map[ids.NodeID]replicaCounts{},
		Health: Health{Cluster: own.Cluster, Seen: f.self, Time: f.now,
			Stale: !own.serving() || own.Controller == 0 || own.Outdated},
	}
	a.checkMajority()
	a.checkTopics()
	for _, id := range a.nodes {
		a.checkNode(id)
		a.checkDamage(id)
	}
	a.mergeReported()
	a.checkSettings()
	a.checkGroups()
	a.listTransactions()
	a.summarize()
	return new(a.Health)
}

func (a *assessment) checkMajority() {
	var voters, running int
	elected := false
	for id, r := range a.answers {
		if errors.Is(r.err, errNotAsked) {
			return
		}
		elected = elected || r.Controller != 0
		if a.image.Votes(id) {
			voters++
			if r.running() {
				running++
			}
		}
	}
	if need := ids.Majority(voters); running < need {
		a.Stale = true
		a.add(noMajority, "Node %d reaches only %d of the %d voting nodes, and the cluster needs %d.",
			a.self, running, voters, need)
	} else if !elected && voters > 1 {
		a.add(noMajority, "%d of the %d voting nodes are running, but they have not elected a controller.",
			running, voters)
	}
}

func (a *assessment) checkNode(id ids.NodeID) {
	r, counts := a.answers[id], a.counts[id]
	n := NodeHealth{Node: id, State: "unknown", Leads: counts.leads, Holds: counts.holds, Disk: r.Disk,
		Version: r.Version, AdminName: r.AdminName, DiskUse: r.DiskUse, Usage: r.Usage, Fallbacks: r.Fallbacks}
	for _, p := range r.Problems {
		n.Problems = append(n.Problems, p.Title)
	}
	if r.err != nil {
		n.Disk = admin.Disk{FreeBytes: -1, SizeBytes: -1}
	}
	b, known := a.image.Broker(id)
	if known {
		n.State = brokerState(b)
		n.Kafka = b.Kafka
		n.Admin = b.Admin
		n.Rack = b.Rack
	}
	switch {
	case errors.Is(r.err, errNotAsked) || n.State == stateAdded && !r.running():
	case !r.running():
		n.State, n.Note = StateDown, a.lastHeard(id)
		if _, cause, ok := strings.Cut(r.err.Error(), "x509: "); ok { // gRPC keeps only the text of a dial error
			n.Note = "its certificate is refused: " + strings.TrimRight(cause, `"`)
		}
		a.add(nodeDown, "Node %d (%s) does not answer: %s. Replicas on this node: %d.", id,
			cmp.Or(n.Kafka, "address unknown"), n.Note, n.Holds)
	case !r.serving():
		n.State, n.Note = "starting", r.NotServing
		a.add(nodeStarting, "Node %d does not serve clients: %s.", id, n.Note)
	case r.older():
		n.Note = "runs an older dyno, which reports no details"
	case r.Disk.Full && r.noInodes():
		n.State, n.Note = "disk full", "no free inodes"
	case r.Disk.Full:
		n.State = "disk full"
	}
	if r.NotReady != "" && !mutant.HideNotReady.On() {
		a.add(notReady, "Node %d is not ready: %s.", id, r.NotReady)
	}
	if counts.behind > 0 {
		a.add(outOfSync, "Node %d has %d of its %d replicas out of sync.", id, counts.behind, n.Holds)
	}
	if r.OldLogs > 0 {
		a.add(logLost, "Node %d has replaced its WAL (%s). The old files are still on its disk.", id,
			cmp.Or(r.LogLoss, "it was damaged"))
	}
	n.DiskLow = a.checkDisk(id, r)
	if n.State != stateAdded && (r.older() || !r.serving()) {
		a.Partial = true
	}
	a.Nodes = append(a.Nodes, n)
}

// checkDisk reports whether a node's disk is full or nearly full, of bytes or of files.
func (a *assessment) checkDisk(id ids.NodeID, r *answer) bool {
	switch d := r.Disk; {
	case r.noInodes():
		a.add(noInodes, "Node %d cannot create files, and rejects writes when its WAL is full. %d of %d inodes are "+
			"free, and %s of space.", id, d.FreeInodes, d.Inodes, formatBytes(d.FreeBytes))
	case d.Full:
		a.add(diskFull, "Node %d rejects writes. %s", id, a.diskUse(r))
	case r.diskLow():
		a.add(diskLow, "Node %d will reject writes when its disk is full. %s", id, a.diskUse(r))
	case d.FreeInodes < min(d.Inodes*diskLowPercent/100, inodesAmple):
		a.add(diskLow, "Node %d will reject writes when it cannot create files. %d of %d inodes are free.", id,
			d.FreeInodes, d.Inodes)
	default:
		return false
	}
	return true
}

// lastHeard says what gossip knows about a node that does not answer.
func (a *assessment) lastHeard(id ids.NodeID) string {
	for _, m := range a.gossip {
		switch since := a.now.Sub(m.Since).Round(time.Second); {
		case m.Node != id:
		case m.State == gossip.Left:
			return fmt.Sprintf("shut down %s ago", since)
		case m.State == gossip.Dead:
			return fmt.Sprintf("silent for more than %s", since)
		default:
			return "silent for a few seconds"
		}
	}
	return fmt.Sprintf("not seen since node %d started", a.self)
}

// diskUse says how much space a node has left, and who uses the rest.
func (a *assessment) diskUse(r *answer) string {
	text := fmt.Sprintf("%s of %s are free.", formatBytes(r.Disk.FreeBytes), formatBytes(r.Disk.SizeBytes))
	sum := r.topicBytes()
	var largest string
	var most int64
	for _, local := range r.Topics {
		if t, ok := a.image.TopicByID(local.ID); ok && local.Bytes > most {
			largest, most = t.Name, local.Bytes
		}
	}
	if most > 0 {
		text += fmt.Sprintf(" Topics use %s; the largest is %s with %s.", formatBytes(sum), largest, formatBytes(most))
	}
	used := r.Disk.SizeBytes - r.Disk.FreeBytes
	if r.Usage != nil {
		own := r.Usage.Disk.Sum()
		return fmt.Sprintf("%s The node's files take %s: %s. The file system and files of other programs take %s.",
			text, formatBytes(own), r.Usage.Disk, formatBytes(max(0, used-own)))
	}
	if most == 0 {
		return text
	}
	return fmt.Sprintf("%s The node's other files and files of other programs take %s.", text,
		formatBytes(max(0, used-sum)))
}

func (a *assessment) checkDamage(id ids.NodeID) {
	for _, d := range a.answers[id].Damage {
		a.Damage = append(a.Damage, NodeDamage{id, d})
		k := damaged
		if d.State == repair.Lost {
			k = recordsLost
		}
		a.add(k, "Node %d cannot read %s of %s/%d (%s): %s", id, formatOffsets(d), d.Topic, d.Partition, d.State,
			d.Reason)
	}
}

func formatOffsets(d Damage) string {
	if d.From < 0 {
		return "some offsets"
	}
	return fmt.Sprintf("offsets %d to %d", d.From, d.To-1)
}

func formatBytes(bytes int64) string {
	if bytes < 0 {
		return "unknown"
	}
	return humanize.Bytes(uint64(bytes))
}
