package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"sort"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/internal/memnet"
	"dyno/wal/vfs"
)

// effects is what clients see of a node. The keys are those of usualEffects.
type effects map[string]string

var usualEffects = effects{
	"creation": "ok", "past": "ok", "future": "INVALID_TIMESTAMP", "large": "MESSAGE_TOO_LARGE",
	"log": "a=1 b=1 b= a=2", "table": "a=2",
}

// boundEffects lists how the smallest and the largest value of a broker config change the usual effects. A bound that
// is not listed must change nothing. Each topic config that has an effect takes its default from one of these configs.
var boundEffects = map[string]effects{
	"default.replication.factor/max":          {"creation": "INVALID_REPLICATION_FACTOR"},
	"num.partitions/max":                      {"creation": "INVALID_PARTITIONS"},
	"log.cleaner.delete.retention.ms/max":     {"table": "b= a=2"},
	"log.cleaner.io.max.bytes.per.second/min": {"table": usualEffects["log"]},
	"log.cleaner.min.compaction.lag.ms/max":   {"table": usualEffects["log"]},
	"log.roll.ms/max":                         {"table": usualEffects["log"]},
	"log.message.timestamp.after.max.ms/max":  {"future": "ok"},
	"log.message.timestamp.before.max.ms/min": {"past": "INVALID_TIMESTAMP"},
	"message.max.bytes/max":                   {"large": "ok"},
	"message.max.bytes/min": {
		"past": "MESSAGE_TOO_LARGE", "future": "MESSAGE_TOO_LARGE", "log": "", "table": ""},
}

// testedElsewhere matches the configs of the coordinators, and the configs that need several nodes.
var testedElsewhere = regexp.MustCompile(`^(group\.|offset|transaction|broker\.id|min\.insync\.sites|auto\.rebalance)`)

// acceptedBounds returns the smallest and the largest integer that a broker config accepts.
func acceptedBounds(k metadata.Key) map[string]int {
	accepts := func(n int) bool { return metadata.CheckStatic(map[string]string{k.Name: fmt.Sprint(n)}) == nil }
	inside := 1
	for !accepts(inside) {
		inside *= 2
	}
	least := math.MinInt
	if !accepts(least) {
		least = inside - sort.Search(math.MaxInt, func(d int) bool { return !accepts(inside - d - 1) })
	}
	most := inside + sort.Search(math.MaxInt-inside, func(d int) bool { return !accepts(inside + d + 1) })
	return map[string]int{"min": least, "max": most}
}

func outcomeOf(err error) string {
	if e, ok := errors.AsType[*kerr.Error](err); ok {
		return e.Message
	} else if err != nil {
		return err.Error()
	}
	return "ok"
}

// observeEffects uses a single node with one broker config for a simulated minute.
func observeEffects(t *testing.T, key string, value int) effects {
	c := newTestCluster(t, 1, func(c *Config) {
		c.Peers, c.WAL, c.Limits.RetentionEvery = nil, WALConfig{SegmentBytes: 2 << 20, SpareSegments: 1}, time.Second
		c.Broker = map[string]string{"log.roll.ms": "1000", "log.cleaner.delete.retention.ms": "2000"}
		c.Broker[key] = fmt.Sprint(value)
	})
	c.topic("limits", 1, 1)
	c.topic("log", 1, 1)
	c.topic("table", 1, 1, "cleanup.policy", "compact")
	client := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(2<<20),
		kgo.ProducerLinger(0))
	produce := func(r *kgo.Record) string { return outcomeOf(client.ProduceSync(c.ctx(), r).FirstErr()) }
	got := effects{
		"creation": outcomeOf(autoCreate(c.ctx(), client, "automatic")),
		"past":     produce(&kgo.Record{Topic: "limits", Timestamp: time.Now().Add(-time.Hour)}),
		"future":   produce(&kgo.Record{Topic: "limits", Timestamp: time.Now().Add(2 * time.Hour)}),
		"large":    produce(&kgo.Record{Topic: "limits", Value: make([]byte, 1100<<10)}),
	}
	var transit time.Duration // the client may wait for metadata after a record got its timestamp
	if key == "log.message.timestamp.before.max.ms" {
		transit = 10 * time.Second
	}
	for _, topic := range []string{"log", "table"} {
		for pair := range strings.FieldsSeq(usualEffects["log"]) {
			produce(&kgo.Record{Topic: topic, Key: []byte(pair[:1]), Value: append([]byte(nil), pair[2:]...),
				Timestamp: time.Now().Add(transit)})
		}
	}
	pass(time.Minute)
	got["log"], got["table"] = c.storedPairs("log"), c.storedPairs("table")
	return got
}

func autoCreate(ctx context.Context, client *kgo.Client, topic string) error {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation, req.Topics = true, []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, client.Broker(1))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// storedPairs returns the keys and values that node 1 serves of a topic.
func (c *testCluster) storedPairs(topic string) string {
	var list []string
	h := c.localReplica(1, topic)
	for at := h.Offsets().LogStart; at < h.Offsets().HighWatermark; {
		res, err := h.Read(partition.ReadArgs{Offset: at, MaxBytes: 1, One: true})
		if err != nil || len(res.Batches) == 0 {
			c.t.Fatalf("read offset %d of %s: %v", at, topic, err)
		}
		_, at = partition.BatchRange(res.Batches[0])
		_ = partition.EachRecord(res.Batches[0], func(r *partition.Record) {
			list = append(list, fmt.Sprintf("%s=%s", r.Key, r.Value))
		})
	}
	return strings.Join(list, " ")
}

func TestBrokerConfigBounds(t *testing.T) {
	for _, k := range metadata.BrokerKeys() {
		numeric := k.Type == metadata.TypeInt || k.Type == metadata.TypeLong || k.Type == metadata.TypeDouble
		if !numeric || k.NoEffect || testedElsewhere.MatchString(k.Name) {
			continue
		}
		for bound, value := range acceptedBounds(k) {
			t.Run(k.Name+"/"+bound, func(t *testing.T) {
				t.Parallel()
				if strings.HasPrefix(k.Name, "compression.") {
					wantCompressed(t, k.Name, value)
					return
				}
				synctest.Test(t, func(t *testing.T) {
					want := maps.Clone(usualEffects)
					maps.Copy(want, boundEffects[k.Name+"/"+bound])
					if got := observeEffects(t, k.Name, value); !maps.Equal(got, want) {
						t.Errorf("the value %d has the effects\n%q, want\n%q", value, got, want)
					}
				})
			})
		}
	}
}

// wantCompressed checks that a node with a compression level stores a record compressed and intact. It runs in real
// time, because the codecs are pooled, and their channels must not belong to a synctest bubble.
func wantCompressed(t *testing.T, key string, level int) {
	useRealClock(t)
	c := newTestCluster(t, 1, func(c *Config) {
		c.Peers = nil
		c.Broker = map[string]string{key: fmt.Sprint(level), "compression.type": strings.Split(key, ".")[1]}
	})
	c.topic("t", 1, 1)
	value := strings.Repeat("v", 10_000)
	client := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err := client.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	res, err := c.localReplica(1, "t").Read(partition.ReadArgs{MaxBytes: 1, One: true})
	if err != nil || res.Bytes > len(value)/10 || c.storedPairs("t") != "="+value {
		t.Errorf("the record is changed, or not compressed: %d bytes: %v", res.Bytes, err)
	}
}

// The protocol has 16 bits for a replication factor. A larger default must not become a small one.
func TestReplicationFactorDoesNotWrap(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { c.Broker = map[string]string{"default.replication.factor": "65537"} })
		wantErr(t, "create a topic", autoCreate(testCtx(t), b.client(), "t"), kerr.InvalidReplicationFactor)
	})
}

func TestGoneTimeBounds(t *testing.T) {
	for value, moves := range map[int]bool{1000: true, math.MaxInt: false} {
		t.Run(fmt.Sprint(value), func(t *testing.T) {
			wantOnRepairBed(t, 4, func(b *repairBed) error {
				b.moveTo("t", 1, 2, 3)
				b.awaitReassigned("t", 0, 1, 2, 3)
				b.powerCut(3)
				pass(time.Minute)
				if moved := b.nodes[3].replicas.Len() > 0; moved != moves {
					return fmt.Errorf("the replica of the dead node has moved: %v, want %v", moved, moves)
				}
				return nil
			}, func(c *Config) { c.Broker = map[string]string{metadata.GoneKey: fmt.Sprint(value)} })
		})
	}
}

// refusedBounds lists the bounds of node settings with which a node does not start.
var refusedBounds = regexp.MustCompile(`^(SegmentBytes/|RequestBytesMax/|BudgetBytes/min|SessionLifetime/min)`)

// Each numeric setting of a node is either refused at its bound, or the cluster replicates records, restarts, and
// does not fill its disk.
func TestNodeSettingBounds(t *testing.T) {
	for _, section := range []string{"Gossip", "WAL", "Limits", "Scrub", "Security"} {
		for field := range reflect.ValueOf(Config{}).FieldByName(section).Type().Fields() {
			kind := field.Type.Kind()
			if kind != reflect.Int && kind != reflect.Int64 || field.Name == "MoveEvery" || field.Name == "Space" {
				continue // the configuration file has no number for the field
			}
			for bound, value := range map[string]int64{"min": 1, "max": math.MaxInt64} {
				name := field.Name + "/" + bound
				set := func(c *Config) {
					reflect.ValueOf(c).Elem().FieldByName(section).FieldByName(field.Name).SetInt(value)
				}
				t.Run(name, func(t *testing.T) {
					if refusedBounds.MatchString(name) {
						c := Config{DataDir: testDir, FS: vfs.NewMem(1), Network: new(memnet.Network)}
						set(&c)
						_, err := Open(c)
						wantErr(t, "open", err, ErrConfig)
						return
					}
					wantOnRepairBed(t, 3, func(b *repairBed) error { return b.worksWith(name, set) }, scrubbing)
				})
			}
		}
	}
}

// worksWith restarts a node that does not lead with a setting, and checks the node's work.
func (b *repairBed) worksWith(name string, set func(*Config)) error {
	id := b.leader("t", 0)%3 + 1
	b.stop(id)
	if name == "SharedBatchBytes/max" { // the setting must make a difference
		sharing(&b.cfg[id-1])
	}
	set(&b.cfg[id-1])
	b.start(id)
	if name != "ConnectionsMax/min" { // a client needs more than one connection
		b.transferLeadership("t", id)
		b.write(bedRecords)
	}
	pass(3 * time.Second)
	if files := b.countFiles(id, ""); files > 100 {
		return fmt.Errorf("the node has %d files", files)
	}
	// The frames of the WAL count as dead space, so the grouping of commits decides whether a shared segment is packed.
	shared := b.countFiles(id, ".shared") + b.countFiles(id, ".packed")
	if (shared > 0) != (name == "SharedBatchBytes/min") {
		return fmt.Errorf("the node has %d shared segments", shared)
	}
	return b.readRange(id, 0, b.records)
}

func (b *repairBed) countFiles(id ids.NodeID, suffix string) (count int) {
	b.edit(id, suffix, func(string, []byte, vfs.File) { count++ })
	return count
}
