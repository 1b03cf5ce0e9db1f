package wire

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
)

// Scenarios lists the workloads that were written by hand, and whose latencies are judged most strictly.
var Scenarios = []string{
	"lone", "clients", "keyed", "past-budget", "full-speed", "slow-follower", "leader-dies", "group", "transaction",
	"bulk", "wide", "limited-disk",
}

// Growths lists the workloads that measure at two sizes, of which the second is GrowthFactor times the first. Each is
// named after the items that it adds, and the probe's growth.go has the sizes. A workload measures idling, 33 calls and
// the related APIs. Some calls concern all partitions at once. If the items are stored, a node then restarts, serves
// the backlog, crashes, and catches up with an empty disk. more-requests reveals a leak of a few objects per request.
//
// For idling, a statistic such as heap-growth is the difference between the sizes. If the items are stored, the heap is
// judged only after the events, as end.heap. For a call, a growth counts only the additional work that a function needs
// in every round. Beyond the base's growth, a call may need less than one statement for each added item, and 7.5 % of
// its constant work.
var Growths = []string{
	"more-partitions", "more-topics", "more-connections", "more-consumers", "more-members", "more-classic-members",
	"more-groups", "more-producers", "more-transactions", "more-acls", "more-bytes", "more-batches", "more-keys",
	"more-time", "more-requests", "more-tls-clients", "more-files",
}

// Situations lists the workloads for procedures, faults and settings that are too rare to be values of Dimensions.
// Some names need an explanation:
//
//   - long-pipes has fast links and slow syncs.
//   - background runs a producer beside a move, a compaction and a deletion.
//   - group-changes covers static members, a change of the protocol, timeouts, and the partitions that a join moves.
//   - topic-configs also sends tiny and huge records, and headers.
//   - wide-past-budget ages the cluster with a workload of package aging, and then reads, moves and compacts.
//   - uncommon-clients covers old versions, exactly-once processing and a long transaction.
var Situations = []string{
	"replace-node", "lost-disk", "lost-majority", "damaged-files", "frozen-leader", "full-disk", "overload",
	"throttled", "background", "distant-sites", "grpc", "topic-configs", "client-configs", "group-changes", "backup",
	"monitoring", "stalled-peers", "encrypted", "wide-past-budget", "uncommon-clients", "leases",
	"long-pipes", "small-backlog", "shared-cache",
}

// Disturbances lists the workloads that time light clients beside a procedure, a fault or a heavy load. The clients
// produce, consume, commit offsets and transactions, list offsets and change the metadata. Elections are counted too.
var Disturbances = []string{
	"beside-topics", "beside-restart", "beside-new-node", "beside-elections", "beside-crashes", "beside-hiccups",
	"beside-isolation", "beside-slow-disk", "beside-full-disk", "beside-streams", "beside-commits",
	"beside-transactions", "beside-flood", "beside-slow-readers", "beside-lagging-node", "beside-background",
}

// RealTime lists the workloads that use the real kernel instead of the model.
var RealTime = []string{"sockets", "files"}

// GrowthFactor is the ratio of the two sizes of Growths.
const GrowthFactor = 10

// Value is a value of one of the Dimensions.
type Value string

// These are the values that the probe asks for.
const (
	Idle, Restart, Crash, Move, CatchUp, Repair Value = "idle", "restart", "crash", "move", "catch-up", "repair"

	Gzip, Snappy, LZ4, Zstd     Value = "gzip", "snappy", "lz4", "zstd"
	TLS, SASL, ACLs, Quotas     Value = "tls", "sasl", "acls", "quotas"
	TopicAPIs, GroupAPIs        Value = "topic-apis", "group-apis"
	TransactionAPIs             Value = "transaction-apis"
	SecurityAPIs, ClusterAPIs   Value = "security-apis", "cluster-apis"
	ClassicGroup, ConsumerGroup Value = "classic-group", "consumer-group"
	Transactional, LeaderAck    Value = "transactional", "acks-1"
	Retention, Compaction       Value = "retention", "compaction"
	NoCleanup                   Value = "no-cleanup"
	Racks, LimitedDisk          Value = "racks", "limited-disk"
)

// Dimensions is the table from which Mixes is generated. It is sorted by the number of values. ACLs includes TLS and
// SASL, and ClusterAPIs includes the status pages. A consumer without a group has no fetch session either. With Racks,
// the consumer reads from the follower in its rack. A LimitedDisk has 8 MB/s.
var Dimensions = [][]Value{
	{Idle, Restart, Crash, Move, CatchUp, Repair},
	{"uncompressed", Gzip, Snappy, LZ4, Zstd},
	{"plaintext", TLS, SASL, ACLs, Quotas},
	{TopicAPIs, GroupAPIs, TransactionAPIs, SecurityAPIs, ClusterAPIs},
	{"no-group", ClassicGroup, ConsumerGroup},
	{"idempotent", Transactional, LeaderAck},
	{NoCleanup, Retention, Compaction},
	{"no-racks", Racks},
	{"fast-disk", LimitedDisk},
}

// Mix is a generated workload. It has one value of each dimension. It runs three producers and a consumer, waits for
// the cleanup, reads the topic again, calls its APIs, and undergoes its event. An API is called four times, and the
// fastest and the cheapest call count.
type Mix []Value

// Name joins the first two values, which differ between any two mixes.
func (m Mix) Name() string { return string(m[0] + "-" + m[1]) }

// Has reports whether the mix has one of the values.
func (m Mix) Has(values ...Value) bool {
	return slices.ContainsFunc(values, func(v Value) bool { return slices.Contains(m, v) })
}

func (m Mix) String() string {
	var values []string
	for _, v := range m {
		values = append(values, string(v))
	}
	return strings.Join(values, ", ")
}

// Mixes returns the fewest workloads in which any two values of different dimensions can meet: one for each pair of
// the first two dimensions. A dimension as large as the second forms a Latin square with these two, which needs a prime
// number of values. The values of a smaller dimension are drawn until they meet all earlier values.
var Mixes = sync.OnceValue(func() []Mix {
	width, rng := len(Dimensions[1]), rand.New(rand.NewPCG(1, 1))
	rows := len(Dimensions[0]) * width
	columns, mixes := make([][]int, len(Dimensions)), make([]Mix, rows)
	for d, values := range Dimensions {
		columns[d] = make([]int, rows)
		for done := false; !done; done = len(values) >= width || meetsEarlier(columns, d) {
			for row := range rows {
				switch {
				case d == 0:
					columns[d][row] = row / width
				case len(values) == width:
					columns[d][row] = (row + (d-1)*(row/width)) % width
				default:
					columns[d][row] = rng.IntN(len(values))
				}
			}
		}
		for row := range mixes {
			mixes[row] = append(mixes[row], values[columns[d][row]])
		}
	}
	return mixes
})

// meetsEarlier reports whether each value of dimension d shares a row with each value of the earlier dimensions.
func meetsEarlier(columns [][]int, d int) bool {
	for earlier, values := range Dimensions[:d] {
		met := make([]bool, len(values)*len(Dimensions[d]))
		for row, v := range columns[d] {
			met[v*len(values)+columns[earlier][row]] = true
		}
		if slices.Contains(met, false) {
			return false
		}
	}
	return true
}

// FindMix returns nil if the workload is not generated.
func FindMix(name string) Mix {
	if i := slices.IndexFunc(Mixes(), func(m Mix) bool { return m.Name() == name }); i >= 0 {
		return Mixes()[i]
	}
	return nil
}

// Workloads returns the names of all workloads.
func Workloads() []string {
	names := slices.Clone(Scenarios)
	for _, m := range Mixes() {
		names = append(names, m.Name())
	}
	return slices.Concat(names, Growths, Situations, Disturbances, RealTime)
}
