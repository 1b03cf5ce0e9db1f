package aging

import (
	"math/rand/v2"
	"strconv"
	"time"
)

// Kind names a family of workloads.
type Kind string

const (
	// Steady mixes all topics and visitors. Every record expires or is superseded, so the live data is constant.
	Steady Kind = "steady"
	// Visiting has few records, and every type of visitor in each round. The live data is constant.
	Visiting Kind = "visiting"
	// Growing adds to Steady quiet partitions that keep their records forever, and get a record in each round.
	Growing Kind = "growing"
	// Tiny writes only batches of one small record, and keeps them.
	Tiny Kind = "tiny"
	// Saturating writes SaturatingBytesPerSecond. Small records that are kept alternate with records that expire soon.
	Saturating Kind = "saturating"
	// Compacting overwrites the keys of a compacted topic, which holds most of the live data.
	Compacting Kind = "compacting"
)

// SaturatingBytesPerSecond is the rate of the kind Saturating.
const SaturatingBytesPerSecond = 1_750_000

// fileBytes is the segment.bytes of every topic. It is the lowest value that Kafka allows.
const fileBytes = 1 << 20

// Plan describes a workload.
type Plan struct {
	Seed     uint64
	Round    time.Duration // the shortest time between the starts of two rounds
	Topics   []Topic
	Visitors Visitors
}

// Visitors says how many rounds pass between two visitors of each type. 0 means that the type never comes.
type Visitors struct{ Producers, Transactions, Groups, Topics, Connections int }

// Topic describes a topic that exists during the whole workload.
type Topic struct {
	Name                 string
	Partitions, Replicas int

	// At most one of these fields is set. If none is, the topic keeps its records forever.
	Retention      time.Duration
	RetentionBytes int64
	KeptBatches    int // the load deletes all older batches of a partition with DeleteRecords
	Keys           int // the topic is compacted, and each partition has this many keys at a time

	// Each partition gets Batches batches once in Every rounds. A batch has Records values of ValueBytes on average.
	Every, Batches, Records, ValueBytes int

	Visited bool // short-lived producers and transactions write to the topic too
	Moves   bool // Load.Move reassigns the partitions
}

// BrokerConfigs returns the configs with which records and the state of visitors expire within about a minute. Every
// broker must have them.
func BrokerConfigs() map[string]string {
	return map[string]string{
		"auto.create.topics.enable": "false", "group.initial.rebalance.delay.ms": "0",
		"group.consumer.session.timeout.ms": "10000", "offsets.retention.minutes": "1",
		"producer.id.expiration.ms": "30000", "transactional.id.expiration.ms": "30000",
		"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2",
		"log.cleaner.delete.retention.ms": "10000", "log.roll.ms": "30000",
		"log.segment.bytes": strconv.Itoa(fileBytes),
	}
}

// Generate returns the plan of a seed, for a cluster with the given number of nodes.
func Generate(kind Kind, seed uint64, nodes int) Plan {
	rng := rand.New(rand.NewPCG(seed, 0xa9e))
	between := func(least, most int) int { return least + rng.IntN(most-least+1) }
	p := Plan{Seed: seed, Round: 250 * time.Millisecond}
	switch kind {
	case Steady:
		p.mix(between, nodes)
	case Visiting:
		p.Round *= 2
		p.Topics = []Topic{
			{Name: "quiet", Partitions: between(1, 3), Retention: time.Duration(between(1, 20)) * time.Second, Every: 1,
				Batches: 1, Records: 1, ValueBytes: between(8, 100), Visited: true, Moves: nodes > 2,
				Replicas: min(nodes, 2)},
			{Name: "table", Partitions: 1, Keys: between(20, 50), Every: 1, Batches: 1, Records: 8, ValueBytes: 500,
				Visited: true},
		}
		p.Visitors = Visitors{Producers: 1, Transactions: 1, Groups: 1, Topics: 2, Connections: 1}
	case Growing:
		p.mix(between, nodes)
		p.Topics = append(p.Topics, Topic{Name: "kept", Partitions: between(24, 48) / nodes, Every: 1, Batches: 1,
			Records: 1, ValueBytes: between(10, 40), Visited: true})
	case Tiny:
		partitions := between(50, 200)
		p.Topics = []Topic{{Name: "tiny", Partitions: partitions, Every: 1, Batches: 400/partitions + 1, Records: 1,
			ValueBytes: between(8, 24)}}
	case Saturating:
		const partitions, batches, keptBytes, batchOverhead = 4, 35, 100, 70
		pairBytes := SaturatingBytesPerSecond / int(time.Second/p.Round) / partitions / batches
		p.Topics = []Topic{
			{Name: "kept", Partitions: partitions, Every: 1, Batches: batches, Records: 1, ValueBytes: keptBytes},
			{Name: "short", Partitions: partitions, RetentionBytes: int64(between(1, 2)) * fileBytes, Every: 1,
				Batches: batches, Records: 1, ValueBytes: pairBytes - keptBytes - 2*batchOverhead},
		}
	case Compacting:
		partitions, valueBytes := between(1, 4), between(500, 2000)
		const liveBytes, roundBytes, batches = 12 << 20, 128 << 10, 2
		p.Topics = []Topic{{Name: "table", Partitions: partitions, Keys: liveBytes / partitions / valueBytes, Every: 1,
			Batches: batches, Records: roundBytes / partitions / batches / valueBytes, ValueBytes: valueBytes}}
	}
	for i := range p.Topics {
		if t := &p.Topics[i]; t.Replicas == 0 {
			t.Replicas = min(nodes, 3)
		}
	}
	return p
}

// mix adds the topics and the visitors of the kind Steady. A round writes about 64 KiB.
func (p *Plan) mix(between func(least, most int) int, nodes int) {
	busyRecords := between(1, 30)
	p.Topics = []Topic{
		{Name: "busy", Partitions: 1, Retention: time.Duration(between(200, 2000)) * time.Millisecond, Every: 1,
			Batches: 1, Records: busyRecords, ValueBytes: 28_000 / busyRecords, Visited: true},
		{Name: "capped", Partitions: 1, RetentionBytes: fileBytes, Every: 1, Batches: 8, Records: between(1, 4),
			ValueBytes: 800},
		{Name: "quiet", Partitions: between(3, 8), Retention: time.Duration(between(20, 60)) * time.Second,
			Every: between(1, 8), Batches: 1, Records: 1, ValueBytes: between(8, 100), Visited: true},
		{Name: "trimmed", Partitions: 2, Replicas: min(nodes, 2), KeptBatches: between(10, 100), Every: 4, Batches: 1,
			Records: 2, ValueBytes: between(8, 2000), Moves: nodes > 2},
		{Name: "table", Partitions: 1, Keys: between(50, 500), Every: 1, Batches: 1, Records: 16,
			ValueBytes: between(400, 800), Visited: true},
	}
	p.Visitors = Visitors{Producers: between(1, 3), Transactions: between(3, 6), Groups: between(3, 6),
		Topics: between(6, 12), Connections: between(2, 4)}
}

func (t *Topic) keepsAll() bool {
	hasRetention := t.Retention != 0 || t.RetentionBytes != 0
	return !hasRetention && t.KeptBatches == 0 && t.Keys == 0
}

// configs returns the topic configs.
func (t *Topic) configs() map[string]string {
	c := map[string]string{"retention.ms": "-1"}
	switch {
	case t.Retention > 0:
		c["retention.ms"] = strconv.FormatInt(t.Retention.Milliseconds(), 10)
	case t.RetentionBytes > 0:
		c["retention.bytes"] = strconv.FormatInt(t.RetentionBytes, 10)
	case t.Keys > 0:
		c["cleanup.policy"] = "compact"
	case t.keepsAll():
		c["segment.ms"] = strconv.FormatInt((7 * 24 * time.Hour).Milliseconds(), 10)
	}
	return c
}
