package nodeconfig

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/variants"
	"dyno/internal/textfile"
	"dyno/wal"

	"github.com/goccy/go-yaml"
)

// File is the configuration file of a node. An omitted key selects the default of engine.Config.
type File struct {
	NodeID    int32  `yaml:"node_id" doc:"ID of the node, 1 or higher; must match the ID in the data directory"`
	ClusterID string `yaml:"cluster_id,omitempty" doc:"ID of the cluster; must match the ID in the data directory"`
	Data      string `yaml:"data" doc:"path of the data directory that dyno format created"`
	Kafka     string `yaml:"kafka,omitempty" doc:"plaintext port for clients (default 127.0.0.1:9092 if no listeners)"`

	AdvertisedKafka string `yaml:"advertised_kafka,omitempty" doc:"address given to clients (default: value of kafka)"`

	Raft  string `yaml:"raft,omitempty" doc:"listen address for other nodes (default 127.0.0.1:9192)"`
	Admin string `yaml:"admin,omitempty" doc:"listen address for the admin HTTP server (default 127.0.0.1:9292)"`
	Rack  string `yaml:"rack,omitempty" doc:"name of the node's rack, used to spread replicas over racks"`

	Peers []Peer `yaml:"peers,omitempty"`

	Transport string `yaml:"transport,omitempty" doc:"Raft transport: tcp (default) or grpc; all nodes must agree"`
	Timeouts  string `yaml:"timeouts,omitempty" doc:"Raft timeouts: lan (default) or wan; all nodes must agree"`

	LogLevel  string `yaml:"log_level,omitempty" doc:"least severe messages to log: debug, info (default), warn or error"`
	LogFormat string `yaml:"log_format,omitempty" doc:"format of the messages on standard error: text (default) or json"`

	Listeners []Listener `yaml:"listeners,omitempty"`
	Security  Security   `yaml:"security,omitempty"`
	AdminTLS  AdminTLS   `yaml:"admin_tls,omitempty"`

	PeerTLS TLS    `yaml:"peer_tls,omitempty"`
	Gossip  Gossip `yaml:"gossip,omitempty"`
	WAL     WAL    `yaml:"wal,omitempty"`
	Disk    Disk   `yaml:"disk,omitempty"`
	Limits  Limits `yaml:"limits,omitempty"`
	Scrub   Scrub  `yaml:"scrub,omitempty"`

	Broker map[string]string `yaml:"broker,omitempty" doc:"Kafka broker configs, such as num.partitions: 3"`

	Experiment Experiment `yaml:"experiment,omitempty"`
}

// Peer identifies one node of the cluster and its address.
type Peer struct {
	Node int32  `yaml:"node" doc:"ID of one node in the peers list, which must name this node, and in a new cluster all nodes"`
	Raft string `yaml:"raft" doc:"Raft address (host:port) of one node in the peers list"`
}

// Experiment selects the deliberately slow code paths that experiments measure; see package variants.
type Experiment struct {
	OnlyToMeasure bool `yaml:"only_to_measure,omitempty" doc:"must be true to use the other experiment keys"`

	Lock   string `yaml:"lock,omitempty" doc:"lock for each request: read, read-writer, mutex, exclusive or partition"`
	Batch  string `yaml:"batch,omitempty" doc:"how requests are batched into Raft proposals: single, timer or window"`
	Poll   string `yaml:"poll,omitempty" doc:"set to 10ms to make workers poll for work instead of being woken"`
	Sync   string `yaml:"sync,omitempty" doc:"set to the value each to sync the WAL separately for every entry"`
	Nested bool   `yaml:"nested,omitempty" doc:"if true, each entry also waits for a commit in the metadata group"`

	SyncWait time.Duration `yaml:"sync_wait,omitempty" doc:"delay added to each WAL sync, at most 500ms"`
}

func (e *Experiment) config() variants.Config {
	return variants.Config{
		OnlyToMeasure: e.OnlyToMeasure, Lock: variants.Lock(e.Lock), Batch: variants.Batch(e.Batch),
		Poll: variants.Poll(e.Poll), Sync: variants.Sync(e.Sync), Nested: e.Nested, SyncWait: e.SyncWait,
	}
}

// Gossip sets the gossip intervals. Networks with a higher latency need longer intervals.
type Gossip struct {
	ProbeInterval time.Duration `yaml:"probe_interval,omitempty" doc:"time between liveness probes (default 1s)"`
	NewsInterval  time.Duration `yaml:"news_interval,omitempty" doc:"time between gossip rounds (default 500ms)"`
}

// WAL configures the write-ahead log; see engine.WALConfig.
type WAL struct {
	SegmentBytes int64 `yaml:"segment_bytes,omitempty" doc:"size of a WAL segment (default up to 64 MiB)"`
	BudgetBytes  int64 `yaml:"budget_bytes,omitempty" doc:"target WAL size (default 1/8 of the disk, up to 4 GiB)"`

	SpareSegments int   `yaml:"spare_segments,omitempty" doc:"number of preallocated segments (default 2)"`
	TailBytes     int64 `yaml:"tail_bytes,omitempty" doc:"cache of the newest entries (default up to 128 MiB)"`

	SharedBatchBytes int64 `yaml:"shared_batch_bytes,omitempty" doc:"smaller batches are sorted (default 12 KiB)"`

	SortAfter time.Duration `yaml:"sort_after,omitempty" doc:"age of a shared segment before it is sorted (default 5m)"`

	Salvage bool `yaml:"salvage,omitempty" doc:"if true, a single node starts although its WAL has damaged batches"`

	Space wal.Space `yaml:"space,omitempty" doc:"space for new segments: written (zeroed), allocated or auto (default)"`
}

// Disk states the limits of the node's disk; see engine.DiskConfig.
type Disk struct {
	BytesPerSecond int64 `yaml:"bytes_per_second,omitempty" doc:"the disk's bandwidth (default: the node learns it)"`
	OpsPerSecond   int64 `yaml:"iops,omitempty" doc:"the disk's operations per second; needs the bandwidth"`
}

// Scrub configures the background check of all stored data; see engine.ScrubConfig.
type Scrub struct {
	BytesPerSecond int64 `yaml:"bytes_per_second,omitempty" doc:"highest rate of the scrub (default 4 MiB)"`

	Every time.Duration `yaml:"every,omitempty" doc:"shortest time between the starts of two passes (default 1h)"`
	Off   bool          `yaml:"off,omitempty" doc:"if true, damage is found only by reads and by dyno cluster verify"`
}

// Limits bounds the resources of a node; see engine.Limits.
type Limits struct {
	RequestBytesMax int `yaml:"request_bytes_max,omitempty" doc:"largest client request (default up to 100 MiB)"`
	ConnectionsMax  int `yaml:"connections_max,omitempty" doc:"limit on client connections (default up to 10000)"`

	RetentionEvery time.Duration `yaml:"retention_every,omitempty" doc:"retention check interval (default 30s)"`
	EraseWithin    time.Duration `yaml:"erase_within,omitempty" doc:"deadline to erase deleted records (default 24h)"`
	// CatchUp is a pointer because 0 means unlimited, while an omitted key selects the default.
	CatchUp *int64 `yaml:"catch_up_bytes_per_second,omitempty" doc:"catch-up rate limit, 0 for none (default 256 MiB)"`

	Unpaced bool `yaml:"unpaced,omitempty" doc:"if true, no work waits for its share of a disk or link"`
}

// catchUp converts the CatchUp field to a value for engine.Limits.CatchUpBytesPerSecond, in which 0 selects the
// default.
func (l *Limits) catchUp() int64 {
	switch n := l.CatchUp; {
	case n == nil:
		return 0
	case *n == 0:
		return engine.NoLimit
	case *n < 0: // keep a negative rate invalid; the engine would read -1 as NoLimit
		return min(*n, engine.NoLimit-1)
	default:
		return *n
	}
}

// Read reads and checks a configuration file. An error names the line and column of the mistake.
func Read(name string) (File, error) {
	var f File
	raw, err := os.ReadFile(name)
	if err != nil {
		return f, exitcode.Errorf(exitcode.Usage, "failed to read configuration: %w", err)
	}
	doc, err := textfile.Parse(name, raw)
	if err == nil {
		err = checkTopLevel(doc)
	}
	if err == nil {
		err = doc.Decode(&f)
	}
	if err == nil {
		err = f.check(doc)
	}
	return f, exitcode.Wrap(exitcode.Usage, err)
}

// brokerConfigs returns the keys that the broker section accepts.
func brokerConfigs() (names []string) {
	for _, k := range metadata.BrokerKeys() {
		names = append(names, k.Name)
	}
	return names
}

// checkTopLevel rejects broker configs at the top level of the file. Kafka's server.properties has them at the top
// level, but node.yaml needs them in the broker section.
func checkTopLevel(doc *textfile.Document) error {
	for _, key := range doc.Keys() {
		if slices.Contains(brokerConfigs(), key) {
			return doc.Errorf(key, "%s belongs in the broker section", key)
		}
	}
	return nil
}

// check rejects invalid values and reports their line numbers. The engine also rejects them, but cannot name the line.
func (f *File) check(doc *textfile.Document) error {
	if err := f.checkSecurity(doc); err != nil {
		return err
	}
	if err := engine.PeerTransport(f.Transport).Check(); err != nil {
		return doc.Errorf("transport", "%w", err)
	}
	if err := engine.Timeouts(f.Timeouts).Check(); err != nil {
		return doc.Errorf("timeouts", "%w", err)
	}
	if _, err := parseLogLevel(f.LogLevel); err != nil {
		return doc.Errorf("log_level", "%w", err)
	}
	if err := checkLogFormat(f.LogFormat); err != nil {
		return doc.Errorf("log_format", "%w", err)
	}
	for _, key := range slices.Sorted(maps.Keys(f.Broker)) {
		if known := brokerConfigs(); !slices.Contains(known, key) {
			if near := textfile.Nearest(key, known); near != "" {
				return doc.Errorf("broker."+key, "unknown key %q: did you mean %s?", key, near)
			}
		}
		if err := metadata.CheckStatic(map[string]string{key: f.Broker[key]}); err != nil {
			return doc.Errorf("broker."+key, "%w", err)
		}
	}
	return nil
}

// Write stores f atomically in the named file.
func (f *File) Write(name string) error {
	b, err := yaml.Marshal(f)
	if err != nil {
		return fmt.Errorf("failed to write %s: %w", name, err)
	}
	return textfile.WriteWhole(name, b)
}

// EngineConfig converts f to the configuration of the engine. It loads the certificates that f names. The logger
// receives the messages of the node.
func (f *File) EngineConfig(log *slog.Logger) (engine.Config, error) {
	var peers []engine.Peer
	for _, p := range f.Peers {
		peers = append(peers, engine.Peer{Node: ids.NodeID(p.Node), Raft: p.Raft})
	}
	c := engine.Config{
		Experiment: f.Experiment.config(), Timeouts: engine.Timeouts(f.Timeouts),
		Peers: peers, PeerTransport: engine.PeerTransport(f.Transport), Log: log,
		DataDir: f.Data, NodeID: ids.NodeID(f.NodeID), ClusterID: f.ClusterID,
		KafkaAddr: f.Kafka, RaftAddr: f.Raft, AdminAddr: f.Admin, AdvertisedKafka: f.AdvertisedKafka, Rack: f.Rack,
		Gossip: engine.GossipConfig{ProbeInterval: f.Gossip.ProbeInterval, NewsInterval: f.Gossip.NewsInterval},
		WAL: engine.WALConfig{
			SegmentBytes: f.WAL.SegmentBytes, BudgetBytes: f.WAL.BudgetBytes,
			SpareSegments: f.WAL.SpareSegments, Space: f.WAL.Space, TailBytes: f.WAL.TailBytes,
			SharedBatchBytes: f.WAL.SharedBatchBytes, Salvage: f.WAL.Salvage, SortAfter: f.WAL.SortAfter,
		},
		Disk: engine.DiskConfig(f.Disk),
		Limits: engine.Limits{
			RequestBytesMax: f.Limits.RequestBytesMax, ConnectionsMax: f.Limits.ConnectionsMax,
			RetentionEvery: f.Limits.RetentionEvery, CatchUpBytesPerSecond: f.Limits.catchUp(),
			EraseWithin: f.Limits.EraseWithin, Unpaced: f.Limits.Unpaced,
		},
		Scrub: engine.ScrubConfig(f.Scrub), Broker: f.Broker,
	}
	err := f.secure(&c, log)
	return c, err
}

// Validate checks the TLS files, the transport and the experiment settings without starting a node.
func (f *File) Validate() error {
	c, err := f.EngineConfig(slog.New(slog.DiscardHandler))
	return exitcode.Wrap(exitcode.Usage, cmp.Or(err, c.PeerTransport.Check(), c.Experiment.Check()))
}

// ParsePeers parses the value of --peers, which has the form 1@host:port,2@host:port,…
func ParsePeers(s string) (peers []Peer, err error) {
	for p := range strings.SplitSeq(s, ",") {
		id, addr, ok := strings.Cut(p, "@")
		n, err := strconv.ParseInt(id, 10, 32)
		hasID := ok && err == nil && n >= 1
		if !hasID || !strings.Contains(addr, ":") {
			return nil, exitcode.Errorf(exitcode.Usage, "--peers %q: want 1@host:port,2@host:port,…", p)
		}
		peers = append(peers, Peer{Node: int32(n), Raft: addr})
	}
	return peers, nil
}
