package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"dyno/engine/ids"
	"dyno/engine/internal/usage"
	"dyno/internal/fallback"
)

// Reporter is a Node that can describe its own state.
type Reporter interface {
	Report(ctx context.Context) (Report, error)
}

// ErrNoReport means that a node is running, but its version of dyno has no Report call.
var ErrNoReport = errors.New("node runs an older dyno, which does not report its state")

// Report is a node's description of its own state. A node that does not serve reports no topics and no positions.
type Report struct {
	Cluster    string     `json:"cluster"`
	Node       ids.NodeID `json:"node"`
	NotServing string     `json:"not_serving,omitempty"` // the progress of the start; empty while the node serves
	NotReady   string     `json:"not_ready,omitempty"`   // why /readyz fails although the node serves
	Controller ids.NodeID `json:"controller"`            // 0 if unknown
	Outdated   bool       `json:"outdated,omitempty"`    // the node's metadata may be out of date
	Disk       Disk       `json:"disk"`
	OldLogs    int        `json:"old_logs,omitempty"` // damaged WALs that are still in the data directory
	LogLoss    string     `json:"log_loss,omitempty"` // why the node has given up the last of those WALs

	Topics    []TopicReport `json:"topics,omitempty"`
	Positions []GroupOffset `json:"positions,omitempty"` // of the consumer groups that the node coordinates
	// GroupsLeftOut is the number of consumer groups that did not fit into Positions.
	GroupsLeftOut int      `json:"groups_left_out,omitempty"`
	Damage        []Damage `json:"damage,omitempty"`

	// OpenTransactions counts the open transactions that the node coordinates. Transactions lists the oldest of them.
	OpenTransactions int           `json:"open_transactions,omitempty"`
	Transactions     []Transaction `json:"transactions,omitempty"`

	Problems  []Problem `json:"problems,omitempty"`
	Version   string    `json:"version,omitempty"`
	AdminName string    `json:"admin_name,omitempty"` // a DNS name in the certificate of the admin port
	// Groups is the number of consumer groups that the node coordinates; see LagReporter.
	Groups int `json:"groups,omitempty"`
	// Settings holds the settings that must agree on all nodes.
	Settings map[string]string `json:"settings,omitempty"`
	// BatchBytesMax is the largest batch that the node accepts, or 0 if it is unknown.
	BatchBytesMax int64 `json:"batch_bytes_max,omitempty"`
	// DiskUse is nil if the node does not serve yet, or runs an older dyno.
	DiskUse *DiskUse `json:"disk_use,omitempty"`
	// Usage says who owns the node's heap and disk. It is nil in the same cases as DiskUse.
	Usage *usage.Report `json:"usage,omitempty"`
	// Fallbacks lists what the node's kernel or file system lacks. A fallback does not affect the health.
	Fallbacks []fallback.Fallback `json:"fallbacks,omitempty"`
}

// Problem is one kind of trouble that a node has found in itself. It includes its texts, so that a node with another
// version of dyno can show a kind that it does not know.
type Problem struct {
	Kind     string   `json:"kind"`
	Title    string   `json:"title"`
	Critical bool     `json:"critical"`
	Count    int      `json:"count"`
	Details  []string `json:"details"` // only of the first few cases
	Action   string   `json:"action"`
}

// Transaction describes an open transaction.
type Transaction struct {
	ID     string   `json:"id"`    // the transactional id, quoted and shortened if it is unusual
	State  string   `json:"state"` // Kafka's name for the state
	AgeMS  int64    `json:"age_ms"`
	Topics []string `json:"topics"` // only the first few
	// MoreTopics is the number of topics that Topics omits.
	MoreTopics int `json:"more_topics,omitempty"`
}

// Disk describes the file system of a data directory. A size is -1 if it is unknown.
type Disk struct {
	FreeBytes int64 `json:"free_bytes"`
	SizeBytes int64 `json:"size_bytes"`
	Full      bool  `json:"full"` // the node rejects writes
	// FreeInodes and Inodes count files. Both are 0 unless the inodes are scarcer than the space.
	FreeInodes int64 `json:"free_inodes,omitempty"`
	Inodes     int64 `json:"inodes,omitempty"`
}

// DiskUse describes who has used a node's disk in about the last minute. docs/storage.md lists the classes of work.
type DiskUse struct {
	LimitBytesPerSecond int64            `json:"limit_bytes_per_second"` // stated or learnt; 0 if none is known
	BytesPerSecond      map[string]int64 `json:"bytes_per_second"`       // by class, without unused classes
	OpsPerSecond        int64            `json:"operations_per_second"`
	UnsortedBytes       int64            `json:"unsorted_bytes"` // segments that wait to be examined or sorted
	// SaturatedPercent is the share of the time in which the limit has delayed other than idle work. Bottleneck means
	// that these delays have lasted several seconds.
	SaturatedPercent int  `json:"saturated_percent"`
	Bottleneck       bool `json:"bottleneck"`
}

// Busiest returns the keys of BytesPerSecond, the class with the highest rate first.
func (u *DiskUse) Busiest() []string {
	return slices.SortedFunc(maps.Keys(u.BytesPerSecond), func(a, b string) int {
		return cmp.Or(cmp.Compare(u.BytesPerSecond[b], u.BytesPerSecond[a]), cmp.Compare(a, b))
	})
}

// TopicReport describes a node's replicas of one topic.
type TopicReport struct {
	ID    ids.TopicID `json:"id"`
	Bytes int64       `json:"bytes"`
	Rates Rates       `json:"rates"`
	Led   []Led       `json:"led,omitempty"`
}

// Rates is the recent traffic with clients, per second.
type Rates struct {
	RecordsIn float64 `json:"records_in"`
	BytesIn   float64 `json:"bytes_in"`
	BytesOut  float64 `json:"bytes_out"`
}

// Led describes a partition that the reporting node leads.
type Led struct {
	Partition ids.Partition `json:"partition"`
	End       ids.Offset    `json:"end"`     // the high watermark
	OldEnd    ids.Offset    `json:"old_end"` // the end of the committed records about a minute ago; 0 if unknown
	// Trailing is the number of offsets before End that have no record for consumers, such as a transaction's marker.
	Trailing int64 `json:"trailing,omitempty"`
	// Blocker is the partition's oldest open transaction, if that transaction has been open for at least a minute.
	Blocker Blocker `json:"blocker,omitzero"`
	// Refusal says why the partition rejects records with acks=all. It is empty if the partition accepts them.
	Refusal string `json:"refusal,omitempty"`
	// CompactionError is the error of the last step if log compaction keeps failing.
	CompactionError string `json:"compaction_error,omitempty"`
	// Compacting describes a round of log compaction that has lasted at least 30 minutes.
	Compacting Compacting `json:"compacting,omitzero"`
}

// Compacting describes a round of log compaction.
type Compacting struct {
	TookMS  int64 `json:"took_ms"` // the time since the reporting node began or resumed the round
	Percent int   `json:"percent"`
}

// Blocker describes a transaction that holds back the last stable offset of a partition.
type Blocker struct {
	Producer ids.ProducerID `json:"producer"`
	First    ids.Offset     `json:"first"`   // the transaction's first offset
	HeldMS   int64          `json:"held_ms"` // the time since the reporting node first saw it as the oldest transaction
}

// GroupOffset has the fields of coordinator.Position.
type GroupOffset struct {
	Group     string        `json:"group"`
	State     string        `json:"state"`
	Members   int           `json:"members"`
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	Offset    ids.Offset    `json:"offset"`
	IdleMS    int64         `json:"idle_ms"`
}

// Damage describes stored records that a replica cannot read.
type Damage struct {
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	From      ids.Offset    `json:"from"` // From and To are -1 if the offsets are unknown
	To        ids.Offset    `json:"to"`   // exclusive
	// State is "repairing", "waiting" (for a node that does not answer) or "lost" (no replica has a good copy).
	State   string    `json:"state"`
	Stopped bool      `json:"stopped"` // the replica does not take part in its group until it is repaired
	Reason  string    `json:"reason"`
	Since   time.Time `json:"since"`
}

// Report asks a node for its state. Errors: ErrNoReport, ErrUnreachable.
func (c *Client) Report(ctx context.Context, to ids.NodeID) (Report, error) {
	return c.report(ctx, to, reportRequest{})
}

type reportRequest struct {
	Brief bool `json:"brief,omitempty"` // An older dyno ignores this field.
}

func (c *Client) report(ctx context.Context, to ids.NodeID, req reportRequest) (Report, error) {
	r, err := call[Report](ctx, c, to, "Report", req)
	if status.Code(err) == codes.Unimplemented {
		err = ErrNoReport
	}
	return r, err
}

// reportMethods returns the methods of Reporter and LagReporter that n implements.
func reportMethods(n Node) []grpc.MethodDesc {
	r, ok := n.(Reporter)
	if !ok {
		return nil
	}
	l, hasLags := n.(LagReporter)
	report := method("Report", func(_ Node, ctx context.Context, req reportRequest) (Report, error) {
		if hasLags && req.Brief {
			return l.BriefReport(ctx)
		}
		return r.Report(ctx)
	})
	if !hasLags {
		return []grpc.MethodDesc{report}
	}
	lags := method("Lags", func(_ Node, ctx context.Context, ends Ends) (Lags, error) { return l.Lags(ctx, ends) })
	return []grpc.MethodDesc{report, lags}
}
