package engine

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"strings"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/descriptors"
	"dyno/engine/internal/memory"
	"dyno/engine/internal/peers"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/variants"
	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Config configures one node. DataDir is required. The zero value of any other field selects its default.
type Config struct {
	// DataDir is the formatted data directory; see Format.
	DataDir string
	// NodeID and ClusterID are optional. If they are set, they must match the ids stored in the data directory.
	NodeID    ids.NodeID
	ClusterID string

	// Version names the build of the program in the status of the cluster.
	Version string

	// Peers lists all nodes, including this node, at the time when the cluster is created. After that, the metadata
	// tracks the current nodes. If Peers is empty, the node is a single-node cluster.
	Peers []Peer

	// The listen addresses have the form host:port, and port 0 picks a free port. A single node does not use RaftAddr.
	KafkaAddr string // default 127.0.0.1:9092, unless Listeners is set
	RaftAddr  string // default 127.0.0.1:9192
	AdminAddr string // default 127.0.0.1:9292
	// AdvertisedKafka is the address that clients are told to connect to. The default is the bound KafkaAddr.
	AdvertisedKafka string
	Rack            string
	// PeerTransport selects the protocol for Raft messages. The default is TransportTCP. Nodes with different
	// transports cannot connect to each other.
	PeerTransport PeerTransport
	// PeerTLS enables TLS between nodes. It configures both incoming and outgoing connections; see MutualTLS.
	PeerTLS *tls.Config
	// Listeners lists named ports for Kafka clients, which may use TLS and SASL.
	Listeners []Listener
	Security  SecurityConfig

	// Experiment replaces parts of the produce path or slows down the WAL's disk, so that the cost of such a change can
	// be measured. Open refuses an experiment unless variants.Config.OnlyToMeasure is set.
	Experiment variants.Config

	// Timeouts selects the LAN or WAN timeouts, and must be the same on all nodes. The default is TimeoutsLAN.
	Timeouts Timeouts
	Gossip   GossipConfig
	WAL      WALConfig
	Disk     DiskConfig
	Limits   Limits
	Scrub    ScrubConfig
	// Broker holds Kafka broker configs by name, such as num.partitions. Dynamic configs override these values.
	Broker map[string]string
	// Backup supplies older records to new replicas. If it is nil, new replicas get all records from other nodes.
	Backup Backup

	// FS is the file system. The default is vfs.OS().
	FS vfs.FS
	// Network provides listeners and connections. The default is the TCP stack of the operating system.
	Network Network
	// Log receives the messages for operators. The default is slog.Default().
	Log *slog.Logger
	// Listener receives rare events, such as leader changes. It may be nil.
	Listener events.Listener
	// Now is the wall clock; see clockskew.go for its uses. The default is time.Now.
	Now func() time.Time
	// BootTime is a monotonic clock that keeps running while the machine is suspended. The default is CLOCK_BOOTTIME.
	BootTime func() time.Duration

	// walIndexBytes, if set, replaces the budget that walindex.go derives, so that tests need few entries.
	walIndexBytes int64
	openFilesMax  int // the limit of the process, unless a test has set it
}

// PeerTransport names a protocol for Raft's messages. All other requests between nodes use gRPC.
type PeerTransport string

const (
	TransportTCP  PeerTransport = "tcp"  // dyno's own framing protocol over TCP
	TransportGRPC PeerTransport = "grpc" // gRPC streams that carry entries without copying them
	// TransportGRPCStock is TransportGRPC with the standard protobuf marshalling, for an experiment. One cluster may
	// mix the two gRPC transports.
	TransportGRPCStock PeerTransport = "grpc-stock"
)

// Check returns ErrConfig if t is unknown. The empty string selects the default.
func (t PeerTransport) Check() error {
	switch t {
	case "", TransportTCP, TransportGRPC, TransportGRPCStock:
		return nil
	}
	return fmt.Errorf("%w: unknown transport %q: want %s, %s or %s", ErrConfig, t, TransportTCP, TransportGRPC,
		TransportGRPCStock)
}

// Timeouts names a set of timeouts that suits the latency between the nodes. It determines how soon an unresponsive
// leader is replaced, and how many unacknowledged bytes a leader may send to a replica.
type Timeouts string

const (
	TimeoutsLAN Timeouts = "lan" // a leader is replaced after 0.6 s of silence
	// TimeoutsWAN replaces a leader after 1.8 s of silence. It suits round-trip times of up to about 300 ms.
	TimeoutsWAN Timeouts = "wan"
)

// Check returns ErrConfig if t is unknown. The empty string selects the default.
func (t Timeouts) Check() error {
	if t == "" || t == TimeoutsLAN || t == TimeoutsWAN {
		return nil
	}
	return fmt.Errorf("%w: unknown timeouts %q: want %s or %s", ErrConfig, t, TimeoutsLAN, TimeoutsWAN)
}

// scale returns the factor by which the LAN timeouts are multiplied for the preset t.
func (t Timeouts) scale() int {
	if t == TimeoutsWAN {
		return 3
	}
	return 1
}

// tick returns the duration of one Raft tick.
func (t Timeouts) tick() time.Duration { return time.Duration(t.scale()) * multiraft.TickDefault }

// WALConfig configures the write-ahead log that all partitions of a node share.
type WALConfig struct {
	SegmentBytes int64 // size of one WAL segment file; default 64 MiB, or less on a disk below 4 GiB
	// BudgetBytes is the target size of the WAL. The default is an eighth of the disk, and at most 4 GiB. When the WAL
	// reaches three quarters of the budget, the offloader starts to move the oldest segments' data to the partitions.
	// Above the budget, clients are slowed down, so the WAL does not grow much beyond twice the budget.
	BudgetBytes int64
	// SpareSegments is the number of empty WAL segments that are created in advance; the default is 2. They are filled
	// with zeros as Space says.
	SpareSegments int
	// Space selects whether new segments are filled with zeros before use. A thinly provisioned disk needs the zeros.
	// The default, wal.SpaceAuto, writes zeros only while the writes are small.
	Space wal.Space
	// MoveEvery is how often the offloader checks the size of a WAL that is near its budget; the default is 100 ms.
	// While the WAL is far below the budget, the interval grows to at most one second.
	MoveEvery time.Duration
	// TailBytes is the size of the in-memory cache of the newest WAL entries. The default is up to an eighth of
	// Limits.MemoryBytes, and at most 128 MiB.
	TailBytes int64
	// SharedBatchBytes is a threshold for the mean batch size in a shared segment; the default is 12 KiB. A segment
	// with smaller batches is sorted by partition in idle time. Adjacent batches of a partition count as one batch. A
	// value of at least SegmentBytes disables shared segments, so that every batch is copied to its partition's files.
	SharedBatchBytes int64
	// SortAfter is how long a segment must have been out of the WAL before it is sorted; the default is 5 min.
	SortAfter time.Duration
	// Salvage lets a single node start with a damaged WAL, although nothing can repair the damaged batches. By default
	// it refuses, so that the operator can restore a copy first. A node that has peers always salvages its WAL.
	Salvage bool
}

// DiskConfig states the limits of the node's disk, for reads and writes together. The node learns the limits that are
// not stated.
type DiskConfig struct {
	BytesPerSecond int64
	OpsPerSecond   int64 // needs BytesPerSecond
}

// GossipConfig sets how often nodes probe each other, and thus how soon gossip suspects a node. Raft's elections do not
// depend on these settings; see package gossip.
type GossipConfig struct {
	ProbeInterval time.Duration // time between two probes; default 1 s, or 3 s with TimeoutsWAN
	NewsInterval  time.Duration // time between two rounds of gossiping updates; default 500 ms
}

// Limits bound the resources that clients and background work may use.
type Limits struct {
	// MemoryBytes is the amount of memory from which the node derives its budgets; see sizing.go. The default is the
	// memory limit of the Go runtime; see MemoryLimit.
	MemoryBytes     int64
	RequestBytesMax int // largest size of one request; default 100 MiB, or less with little memory
	ConnectionsMax  int // most client connections at a time; default 10,000, or fewer with little memory
	// RetentionEvery is how often retention runs; the default is 30 s.
	RetentionEvery time.Duration
	// EraseWithin is the longest time for which deleted records stay in the node's files; the default is 24 h.
	EraseWithin time.Duration
	// CatchUpBytesPerSecond limits the total rate at which the node sends snapshots and entries that are no longer in
	// memory. The default is 256 MiB, and NoLimit disables the limit. The limit must be well above the rate at which
	// clients write, because a lagging replica also receives new records this way. See multiraft/catchupthrottle.go.
	CatchUpBytesPerSecond int64
	// Unpaced turns off all that the node does to share its disk and its links: no work waits for the I/O scheduler,
	// commits are not spaced and write whole pages, and a backlog is sent and stored at once. The limits on memory and
	// on disk space still slow the producers, and CatchUpBytesPerSecond still applies. Config.Disk is ignored. The node
	// marks no backlog, so other nodes also store its old entries at once.
	Unpaced bool
}

func (c *Config) newScheduler() *iosched.Scheduler {
	if c.Limits.Unpaced {
		return iosched.NewUnpaced()
	}
	return iosched.New(iosched.Limits(c.Disk))
}

// NoLimit is the value that disables a limit, since the value 0 selects the limit's default.
const NoLimit = -1

func (c *Config) setDefaults() {
	if len(c.Listeners) == 0 {
		c.KafkaAddr = cmp.Or(c.KafkaAddr, "127.0.0.1:9092")
	}
	c.RaftAddr = cmp.Or(c.RaftAddr, "127.0.0.1:9192")
	c.AdminAddr = cmp.Or(c.AdminAddr, "127.0.0.1:9292")
	c.PeerTransport = cmp.Or(c.PeerTransport, TransportTCP)
	c.Gossip.ProbeInterval = cmp.Or(c.Gossip.ProbeInterval, time.Duration(c.Timeouts.scale())*time.Second)
	c.Gossip.NewsInterval = cmp.Or(c.Gossip.NewsInterval, 500*time.Millisecond)
	c.WAL.SegmentBytes = cmp.Or(c.WAL.SegmentBytes, segmentBytesDefault)
	c.WAL.BudgetBytes = cmp.Or(c.WAL.BudgetBytes, budgetBytesDefault)
	c.WAL.SpareSegments = cmp.Or(c.WAL.SpareSegments, 2)
	c.WAL.SharedBatchBytes = cmp.Or(c.WAL.SharedBatchBytes, sharedBatchBytesDefault)
	c.WAL.SortAfter = cmp.Or(c.WAL.SortAfter, 5*time.Minute)
	c.WAL.MoveEvery = cmp.Or(c.WAL.MoveEvery, 100*time.Millisecond)
	c.Limits.MemoryBytes = cmp.Or(c.Limits.MemoryBytes, debug.SetMemoryLimit(-1))
	defaults := memory.Divide(memory.Node{Limit: c.Limits.MemoryBytes})
	c.Limits.RequestBytesMax = cmp.Or(c.Limits.RequestBytesMax, int(defaults.Request))
	c.Limits.ConnectionsMax = cmp.Or(c.Limits.ConnectionsMax, defaults.Connections)
	c.openFilesMax = cmp.Or(c.openFilesMax, descriptors.Limit())
	c.Limits.RetentionEvery = cmp.Or(c.Limits.RetentionEvery, 30*time.Second)
	c.Limits.EraseWithin = cmp.Or(c.Limits.EraseWithin, 24*time.Hour)
	c.Limits.CatchUpBytesPerSecond = cmp.Or(c.Limits.CatchUpBytesPerSecond, 256<<20)
	c.Scrub.BytesPerSecond = cmp.Or(c.Scrub.BytesPerSecond, 4<<20)
	c.Scrub.Every = cmp.Or(c.Scrub.Every, time.Hour)
	c.saturate()
	c.FS = cmp.Or(c.FS, vfs.OS())
	c.Log = cmp.Or(c.Log, slog.Default())
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Network == nil {
		c.Network = peers.SystemNetwork{}
	}
	if c.BootTime == nil {
		c.BootTime = bootTime
	}
}

func (c *Config) validate() error {
	if c.DataDir == "" {
		return fmt.Errorf("%w: no data directory", ErrConfig)
	}
	if err := c.checkAddrs(); err != nil {
		return err
	}
	if err := c.checkSecurity(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if err := checkPeers(c.Peers); err != nil {
		return err
	}
	if err := c.Timeouts.Check(); err != nil {
		return err
	}
	if err := c.PeerTransport.Check(); err != nil {
		return err
	}
	if err := c.Experiment.Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if c.Disk.OpsPerSecond > 0 && c.Disk.BytesPerSecond == 0 {
		return fmt.Errorf("%w: disk.iops needs disk.bytes_per_second: state both limits of the disk", ErrConfig)
	}
	if strings.ContainsAny(c.ClusterID, " \t\n/") {
		return fmt.Errorf("%w: cluster id %q must not contain spaces or slashes", ErrConfig, c.ClusterID)
	}
	for _, l := range []struct {
		name  string
		value int64
	}{
		{"WAL segment bytes", c.WAL.SegmentBytes}, {"WAL spare segments", int64(c.WAL.SpareSegments)},
		{"WAL tail bytes", c.WAL.TailBytes}, {"memory bytes", c.Limits.MemoryBytes},
		{"gossip probe interval", int64(c.Gossip.ProbeInterval)},
		{"gossip news interval", int64(c.Gossip.NewsInterval)},
		{"WAL shared batch bytes", c.WAL.SharedBatchBytes}, {"time before sorting", int64(c.WAL.SortAfter)},
		{"disk bytes per second", c.Disk.BytesPerSecond}, {"disk operations per second", c.Disk.OpsPerSecond},
		{"WAL move interval", int64(c.WAL.MoveEvery)}, {"request bytes", int64(c.Limits.RequestBytesMax)},
		{"connections", int64(c.Limits.ConnectionsMax)}, {"retention interval", int64(c.Limits.RetentionEvery)},
		{"time for erasing", int64(c.Limits.EraseWithin)},
		{"scrub rate", c.Scrub.BytesPerSecond}, {"scrub interval", int64(c.Scrub.Every)},
		{"catch-up bytes per second", c.Limits.CatchUpBytesPerSecond - NoLimit},
	} {
		if l.value < 0 {
			return fmt.Errorf("%w: %s %d: must not be negative", ErrConfig, l.name, l.value)
		}
	}
	if n := c.Limits.RequestBytesMax; n < 1<<10 || n > 1<<30 {
		return fmt.Errorf("%w: request bytes %d is out of range: want 1 KiB to 1 GiB", ErrConfig, n)
	}
	if n := c.WAL.SegmentBytes; n < 64<<10 || n > 1<<30 {
		return fmt.Errorf("%w: WAL segment bytes %d is out of range: want 64 KiB to 1 GiB", ErrConfig, n)
	}
	if c.WAL.BudgetBytes/2 < c.WAL.SegmentBytes {
		return fmt.Errorf("%w: WAL budget %d is below two segments of %d bytes each", ErrConfig, c.WAL.BudgetBytes,
			c.WAL.SegmentBytes)
	}
	if err := metadata.CheckStatic(c.Broker); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	for _, k := range []string{"broker.id", "broker.rack"} {
		if _, ok := c.Broker[k]; ok {
			return fmt.Errorf("%w: %s cannot be set as a broker config: it is derived from the node's id or rack",
				ErrConfig, k)
		}
	}
	return nil
}

// checkAddrs refuses invalid addresses, and a broker address that clients could not reach.
func (c *Config) checkAddrs() error {
	for _, a := range []struct{ name, addr string }{
		{"kafka", c.KafkaAddr}, {"raft", c.RaftAddr}, {"admin", c.AdminAddr}, {"advertised", c.AdvertisedKafka},
	} {
		if a.addr == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(a.addr); err != nil {
			return fmt.Errorf("%w: %s address %q: want host:port", ErrConfig, a.name, a.addr)
		}
	}
	host, _, _ := net.SplitHostPort(c.KafkaAddr)
	allInterfaces := c.KafkaAddr != "" && (host == "" || net.ParseIP(host).IsUnspecified())
	if allInterfaces && c.AdvertisedKafka == "" {
		return fmt.Errorf("%w: kafka address %q listens on all interfaces: set --advertised-kafka to the address "+
			"that clients connect to", ErrConfig, c.KafkaAddr)
	}
	return nil
}

// checkPeers refuses a list with an invalid id, an invalid address or a duplicate.
func checkPeers(list []Peer) error {
	for i, p := range list {
		if p.Node <= 0 {
			return fmt.Errorf("%w: peer has node id %d, which is not positive", ErrConfig, p.Node)
		}
		if _, _, err := net.SplitHostPort(p.Raft); err != nil {
			return fmt.Errorf("%w: peer %d at %q: want host:port", ErrConfig, p.Node, p.Raft)
		}
		for _, o := range list[:i] {
			if o.Node == p.Node || o.Raft == p.Raft {
				return fmt.Errorf("%w: peers %d and %d have the same id or the same address", ErrConfig, o.Node, p.Node)
			}
		}
	}
	return nil
}
