package natspeer

import (
	"cmp"
	"fmt"
	"time"

	"dyno/loadgen"
)

// The values of Config.Sync, Config.Connect and Config.Verify.
const (
	SyncAlways    = "always"  // fsync after each write to a Raft log
	SyncDefault   = "default" // the NATS default: sync in the background every two minutes
	ConnectLeader = "leader"  // connect to the leader of the client's first stream, as Kafka clients do
	ConnectSpread = "spread"  // connect round-robin; servers forward messages to the stream's leader
	VerifyCounts  = "counts"  // compare the streams' message counts with the acknowledgements
	VerifyRead    = "read"    // also read every message back
)

const (
	streamsMax = 256
	pendingMax = 32 << 10 // limit on unacknowledged messages; a stream rejects more once 100,000 are queued
	sizeMax    = 1 << 20  // largest message; the default max_payload of NATS
)

// Config configures one NATS benchmark run. A zero field selects the default.
type Config struct {
	Dir       string `json:"dir,omitempty"` // new or empty directory for the servers' data; required
	Keep      bool   `json:"keep"`          // keep the data in Dir after the run
	Sync      string `json:"sync"`          // default SyncAlways
	Streams   int    `json:"streams"`       // default 8; each has three replicas
	SizeBytes int    `json:"size_bytes"`    // default 1024
	// Publishers is the number of pipelined clients, each with one connection. The default is one per stream.
	Publishers int           `json:"publishers"`
	Pending    int           `json:"pending"`     // maximum unacknowledged messages per publisher; see defaultPending
	ClosedLoop int           `json:"closed_loop"` // clients with one message in flight each; overrides Publishers
	Rate       float64       `json:"rate"`        // total messages/s; 0 saturates the servers
	Connect    string        `json:"connect"`     // default ConnectLeader
	Warmup     time.Duration `json:"warmup_ns"`
	Window     time.Duration `json:"window_ns"` // measurement window; default 5 s
	Verify     string        `json:"verify"`    // default VerifyCounts
	Seed       uint64        `json:"seed"`      // payload seed; default 1

	// Port is the loopback port of the first server. The other servers use the next consecutive ports. If Port is 0,
	// free ports are chosen.
	Port int `json:"-"`
	// Progress, if set, is called about once a second, from one goroutine at a time.
	Progress func(loadgen.Progress) `json:"-"`
}

// By default, unacknowledged messages are limited to shareBytes bytes per stream. The resulting message count is
// clamped to the range from shareMin to shareMax.
const (
	shareBytes = 2 << 20
	shareMin   = 32
	shareMax   = 4096
)

// defaultPending returns the per-publisher limit that allows 2 MiB of pending messages per stream. That amount fills
// eight Raft entries, and a stream's leader queues at most eight entries without taking its lock (raft.go
// checkFastPathLimits).
//
// The limit was explored in single unrecorded runs on two busy cores, with 1 KiB messages and eight streams. Limits of
// 256, 1024, 4096 and 8192 pending messages per publisher reached 25.7 k, 42.6 k, 50.6 k and 36.1 k messages/s. The
// response time grew with the limit. Later runs with less CPU available showed no consistent ranking between 1024 and
// 4096.
func defaultPending(sizeBytes, streams, publishers int) int {
	share := min(max(shareBytes/max(sizeBytes, 1), shareMin), shareMax)
	publishers = max(publishers, 1)
	return min(max((share*streams+publishers-1)/publishers, shareMin), pendingMax)
}

// Validate fills in the defaults and rejects an invalid configuration. Error: loadgen.ErrUsage.
func (c *Config) Validate() error {
	c.Sync = cmp.Or(c.Sync, SyncAlways)
	c.Streams = cmp.Or(c.Streams, 8)
	c.SizeBytes = cmp.Or(c.SizeBytes, 1024)
	c.Connect = cmp.Or(c.Connect, ConnectLeader)
	c.Window = cmp.Or(c.Window, 5*time.Second)
	c.Verify = cmp.Or(c.Verify, VerifyCounts)
	c.Seed = cmp.Or(c.Seed, 1)
	for _, r := range []struct {
		bad  bool
		what string
	}{
		{c.Dir == "", "no directory for the servers' data: name a new or empty one on the disk to be measured"},
		{c.Sync != SyncAlways && c.Sync != SyncDefault, fmt.Sprintf("sync %q: want always or default", c.Sync)},
		{c.Connect != ConnectLeader && c.Connect != ConnectSpread,
			fmt.Sprintf("connect %q: want leader or spread", c.Connect)},
		{c.Verify != VerifyCounts && c.Verify != VerifyRead, fmt.Sprintf("verify %q: want counts or read", c.Verify)},
		{c.Streams > streamsMax, fmt.Sprintf("%d streams: want 1 to %d", c.Streams, streamsMax)},
		{c.SizeBytes > sizeMax, fmt.Sprintf("messages of %d bytes: want at most %d", c.SizeBytes, sizeMax)},
		{c.Pending > pendingMax, fmt.Sprintf("%d pending messages: want 1 to %d", c.Pending, pendingMax)},
		{c.ClosedLoop > 0 && (cmp.Or(c.Publishers, c.ClosedLoop) != c.ClosedLoop || cmp.Or(c.Pending, 1) != 1),
			"a closed loop has one message in flight per client: omit publishers and pending"},
	} {
		if r.bad {
			return fmt.Errorf("%w: %s", loadgen.ErrUsage, r.what)
		}
	}
	load := c.load([]string{"later"})
	if err := Attach(&load); err != nil {
		return err
	}
	c.Publishers, c.Pending = load.Producers, load.Pending
	return load.Validate()
}

// load returns the load generator's configuration for the given servers.
func (c *Config) load(servers []string) loadgen.Config {
	return loadgen.Config{
		Brokers: servers, Partitions: c.Streams, RF: serverCount, Producers: c.Publishers, Pending: c.Pending,
		ClosedLoop: c.ClosedLoop, Rate: c.Rate, Warmup: c.Warmup, Duration: c.Window,
		Verify: c.Verify == VerifyRead, Seed: c.Seed,
		Workload: loadgen.Workload{Size: loadgen.Size{Fixed: c.SizeBytes}}, Progress: c.Progress,
	}
}
