//go:build linux

package main

import (
	"crypto/tls"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"dyno/bench/record"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/variants"
	"dyno/internal/textfile"
	"dyno/wal"

	"github.com/goccy/go-yaml"
)

// nodeFile is a node's configuration file, and the list of its keys for people. One that is left out means the default
// of engine.Config.
type nodeFile struct {
	NodeID    int32  `yaml:"node_id" doc:"the node's id, from 1; must be the one that data was formatted with"`
	ClusterID string `yaml:"cluster_id,omitempty" doc:"the cluster's id; must be the one that data was formatted with"`
	Data      string `yaml:"data" doc:"formatted data directory"`
	Kafka     string `yaml:"kafka,omitempty" doc:"listen here for Kafka clients (default 127.0.0.1:9092)"`

	AdvertisedKafka string `yaml:"advertised_kafka,omitempty" doc:"tell clients to connect here (default as kafka)"`

	Raft      string     `yaml:"raft,omitempty" doc:"listen here for other nodes (default 127.0.0.1:9192)"`
	Admin     string     `yaml:"admin,omitempty" doc:"listen here for HTTP (default 127.0.0.1:9292)"`
	Rack      string     `yaml:"rack,omitempty" doc:"where the node stands: replicas of a partition go to different racks"`
	Peers     []peerFile `yaml:"peers,omitempty"`
	Transport string     `yaml:"transport,omitempty" doc:"between nodes, the same on all: tcp or grpc (default tcp)"`
	Timeouts  string     `yaml:"timeouts,omitempty" doc:"between nodes, the same on all: lan, or wan for several sites (default lan)"`
	PeerTLS   tlsFile    `yaml:"peer_tls,omitempty"`
	Gossip    gossipFile `yaml:"gossip,omitempty"`
	WAL       walFile    `yaml:"wal,omitempty"`
	Limits    limitsFile `yaml:"limits,omitempty"`

	Broker map[string]string `yaml:"broker,omitempty" doc:"Kafka broker configs, such as num.partitions: 3"`

	Experiment experimentFile `yaml:"experiment,omitempty"`
}

// peerFile is one node of the cluster.
type peerFile struct {
	Node int32  `yaml:"node" doc:"in a list of all nodes, this one among them: the id of one"`
	Raft string `yaml:"raft" doc:"its raft address, host:port"`
}

// tlsFile names the PEM files with which nodes prove to each other who they are:
// all three, or none for plain connections.
type tlsFile struct {
	CA   string `yaml:"ca,omitempty" doc:"PEM file of the CA of all nodes' certificates; turns TLS on"`
	Cert string `yaml:"cert,omitempty" doc:"PEM file of this node's certificate"`
	Key  string `yaml:"key,omitempty" doc:"PEM file of its key"`
}

// config loads the files. Both ends of a connection want a certificate of the
// authority from the other; names are not compared, for nodes are known by id.
func (t *tlsFile) config() (*tls.Config, error) {
	if *t == (tlsFile{}) {
		return nil, nil
	}
	if t.CA == "" || t.Cert == "" || t.Key == "" {
		return nil, usageError("peer_tls needs ca, cert and key")
	}
	pool, err := textfile.Certificates(t.CA)
	if err != nil {
		return nil, usageError("peer_tls: %w", err)
	}
	pair, err := textfile.KeyPair(t.Cert, t.Key)
	if err != nil {
		return nil, usageError("peer_tls: %w", err)
	}
	return engine.MutualTLS(pair, pool), nil
}

// experimentFile makes the node an arm of an experiment; see package variants.
type experimentFile struct {
	OnlyToMeasure bool   `yaml:"only_to_measure,omitempty" doc:"true allows the others, which make the node slow"`
	Lock          string `yaml:"lock,omitempty" doc:"of requests: read, read-writer, mutex, exclusive or partition"`
	Batch         string `yaml:"batch,omitempty" doc:"requests proposed at once: single, timer or window"`
	Poll          string `yaml:"poll,omitempty" doc:"10ms: workers look for work at times (default when there is some)"`
	Sync          string `yaml:"sync,omitempty" doc:"each: entries do not share a sync of the log"`
	Nested        bool   `yaml:"nested,omitempty" doc:"true: each entry waits for a commit in the metadata group, too"`

	SyncWait time.Duration `yaml:"sync_wait,omitempty" doc:"how much longer a sync of the log takes, at most 500ms"`
}

func (e *experimentFile) config() variants.Config {
	return variants.Config{
		OnlyToMeasure: e.OnlyToMeasure, Lock: variants.Lock(e.Lock), Batch: variants.Batch(e.Batch),
		Poll: variants.Poll(e.Poll), Sync: variants.Sync(e.Sync), Nested: e.Nested, SyncWait: e.SyncWait,
	}
}

// gossipFile says how often nodes look for each other: longer where the way between
// them is.
type gossipFile struct {
	ProbeInterval time.Duration `yaml:"probe_interval,omitempty" doc:"between two probes of a node (default 1s)"`
	NewsInterval  time.Duration `yaml:"news_interval,omitempty" doc:"between two rounds of news (default 500ms)"`
}

type walFile struct {
	SegmentBytes     int64 `yaml:"segment_bytes,omitempty" doc:"size of one file of the log (default 64 MiB)"`
	BudgetBytes      int64 `yaml:"budget_bytes,omitempty" doc:"disk space for the whole log, twice that under more load than the disk can take for long (default 4 GiB)"`
	SpareSegments    int   `yaml:"spare_segments,omitempty" doc:"files made ready beforehand (default 2)"`
	TailBytes        int64 `yaml:"tail_bytes,omitempty" doc:"newest entries kept in memory (default 128 MiB)"`
	SharedBatchBytes int64 `yaml:"shared_batch_bytes,omitempty" doc:"smaller batches are copied to partition files (default 12 KiB)"`

	Space wal.Space `yaml:"space,omitempty" doc:"written: fill files with zeros first; allocated: never (default auto)"`
}

type limitsFile struct {
	RequestBytesMax int           `yaml:"request_bytes_max,omitempty" doc:"largest request of a client (default 100 MiB)"`
	ConnectionsMax  int           `yaml:"connections_max,omitempty" doc:"most connections of clients (default 10000)"`
	RetentionEvery  time.Duration `yaml:"retention_every,omitempty" doc:"between two looks for old records (default 30s)"`
	// CatchUp: 0 is no limit, left out is the default.
	CatchUp *int64 `yaml:"catch_up_bytes_per_second,omitempty" doc:"to replicas far behind; 0 is no limit (default 256 MiB)"`
}

// catchUp is engine.Limits.CatchUpBytesPerSecond.
func (l *limitsFile) catchUp() int64 {
	switch n := l.CatchUp; {
	case n == nil:
		return 0
	case *n == 0:
		return engine.NoLimit
	case *n < 0: // to be refused, not to be taken for no limit
		return *n + engine.NoLimit
	default:
		return *n
	}
}

// readNodeFile reads a configuration file; a mistake in it is told with line
// and column.
func readNodeFile(name string) (nodeFile, error) {
	var f nodeFile
	raw, err := os.ReadFile(name)
	if err != nil {
		return f, usageError("read the configuration: %w", err)
	}
	doc, err := textfile.Parse(name, raw)
	if err == nil {
		err = misplaced(doc)
	}
	if err == nil {
		err = doc.Decode(&f)
	}
	if err == nil {
		err = f.check(doc)
	}
	if err != nil {
		return f, &exitError{exitUsage, err}
	}
	return f, nil
}

// brokerConfigs are the names that can stand below broker.
func brokerConfigs() (names []string) {
	for _, k := range metadata.BrokerKeys() {
		names = append(names, k.Name)
	}
	return names
}

// misplaced refuses broker configs at the top of the file, where Kafka's own server.properties has them.
func misplaced(doc *textfile.Document) error {
	for _, key := range doc.Keys() {
		if slices.Contains(brokerConfigs(), key) {
			return doc.Errorf(key, "%s stands below broker:", key)
		}
	}
	return nil
}

// check refuses, with its line, what the engine would refuse without.
func (f *nodeFile) check(doc *textfile.Document) error {
	if t := f.PeerTLS; slices.Contains(doc.Keys(), "peer_tls") && (t.CA == "" || t.Cert == "" || t.Key == "") {
		return doc.Errorf("peer_tls", "peer_tls needs ca, cert and key; leave it out for connections without TLS")
	}
	if err := engine.PeerTransport(f.Transport).Check(); err != nil {
		return doc.Errorf("transport", "%w", err)
	}
	if err := engine.Timeouts(f.Timeouts).Check(); err != nil {
		return doc.Errorf("timeouts", "%w", err)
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

// write makes the file, whole or not at all: one that is cut off would stop the
// node from starting again.
func (f *nodeFile) write(name string) error {
	b, err := yaml.Marshal(f)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return record.WriteWhole(name, b)
}

func (f *nodeFile) config() (engine.Config, error) {
	secure, err := f.PeerTLS.config()
	if err != nil {
		return engine.Config{}, err
	}
	var peers []engine.Peer
	for _, p := range f.Peers {
		peers = append(peers, engine.Peer{Node: ids.NodeID(p.Node), Raft: p.Raft})
	}
	return engine.Config{
		Experiment: f.Experiment.config(),
		Peers:      peers, PeerTransport: engine.PeerTransport(f.Transport), PeerTLS: secure, Timeouts: engine.Timeouts(f.Timeouts),
		DataDir: f.Data, NodeID: ids.NodeID(f.NodeID), ClusterID: f.ClusterID,
		KafkaAddr: f.Kafka, RaftAddr: f.Raft, AdminAddr: f.Admin, AdvertisedKafka: f.AdvertisedKafka, Rack: f.Rack,
		Gossip: engine.GossipConfig{ProbeInterval: f.Gossip.ProbeInterval, NewsInterval: f.Gossip.NewsInterval},
		WAL: engine.WALConfig{
			SegmentBytes: f.WAL.SegmentBytes, BudgetBytes: f.WAL.BudgetBytes,
			SpareSegments: f.WAL.SpareSegments, Space: f.WAL.Space, TailBytes: f.WAL.TailBytes,
			SharedBatchBytes: f.WAL.SharedBatchBytes,
		},
		Limits: engine.Limits{
			RequestBytesMax: f.Limits.RequestBytesMax, ConnectionsMax: f.Limits.ConnectionsMax,
			RetentionEvery: f.Limits.RetentionEvery, CatchUpBytesPerSecond: f.Limits.catchUp(),
		},
		Broker: f.Broker,
	}, nil
}
