package loadgen

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/verify"
)

// checkedKeysMax limits the keys of all topics whose last values are verified. Each key takes 8 bytes.
const checkedKeysMax = 1 << 26

// compacts reports whether the topic's cleanup policy includes compaction.
func (c topicConfigs) compacts() bool { return strings.Contains(c["cleanup.policy"], "compact") }

// keepsKeys reports whether the topic is compacted and has no retention.
func (c topicConfigs) keepsKeys() bool { return c["cleanup.policy"] == "compact" }

// keyed reports whether the records have keys.
func (w *Workload) keyed() bool {
	return w.Keys.Kind != "none" || w.Samples != nil && len(w.Samples.Keys) > 0
}

func (c *Config) validateCompaction() error {
	switch {
	case !(c.Tombstones >= 0 && c.Tombstones <= 1):
		return usage("tombstones %v: want a share of 0 to 1", c.Tombstones)
	case c.Tombstones > 0 && (!c.Workload.hasKeyedTopic() || c.System != nil):
		return usage("tombstones need the Kafka protocol and records with keys: add --keys")
	}
	return c.checkCompacted(c.Topic, c.TopicConfigs)
}

// checkCompacted rejects a run that is to verify a compacted topic, but would be unable to check the last values.
func (c *Config) checkCompacted(topic string, configs topicConfigs) error {
	var need string
	verifiesCompacted := c.Verify && configs.compacts()
	switch w := &c.Workload; {
	case !verifiesCompacted || c.piped() || w.TopicShapes != nil: // see Config.ofTopic
		return nil
	case w.Keys.Kind == "none" || w.Samples != nil && len(w.Samples.Keys) > 0:
		need = "generated keys: give --keys, such as uniform:1000000, without --keys-from"
	case c.VerifyLive:
		need = "a read after the load: use --verify instead of --verify-live"
	case c.Acks != AcksAll:
		need = "reliable offsets: use --acks all"
	case len(c.Agents) > 0:
		need = "all producers in one process: leave out --agents or --verify"
	case w.Keys.Count*c.topicCount() > checkedKeysMax:
		need = fmt.Sprintf("at most %d keys in all topics together", checkedKeysMax)
	default:
		return nil
	}
	return usage("topic %s is compacted, and verifying the last value of every key needs %s", topic, need)
}

// makeTombstone turns the record in s into a tombstone, whose only record header holds the verification data. It
// returns the same values as setContents.
func (s *slot) makeTombstone() (header []byte, crc uint32) {
	header = s.value[:proof.HeaderBytes]
	s.headers = append(s.headers[:0], kgo.RecordHeader{Key: ProofHeader, Value: header})
	s.rec.Value = nil
	s.rec.Headers = s.headers
	s.covered = 0
	return header, 0
}

// trackLastValues creates the tables of last values if the run verifies compacted topics.
func (l *load) trackLastValues() {
	for topic, facts := range l.facts {
		if facts.Compacted && l.cfg.Verify {
			if l.lastValues == nil {
				l.lastValues = make([]proof.LastValues, len(l.facts))
			}
			l.lastValues[topic] = make(proof.LastValues, l.cfg.Workload.ofTopic(topic).Keys.Count)
		}
	}
}

// lastValuesOf returns the table of a topic, or nil if the run does not verify the topic's last values.
func (l *load) lastValuesOf(topic int) proof.LastValues {
	if l.lastValues == nil {
		return nil
	}
	return l.lastValues[topic]
}

// keyUpdate is a record that was sent to a compacted topic.
type keyUpdate struct {
	table     proof.LastValues
	key       int
	update    proof.Update
	tombstone bool
}

// settle enters the record in its table. A record without a transaction counts as committed if it was acknowledged.
func (u keyUpdate) settle(outcome transactionOutcome) {
	if outcome == committed {
		u.table.Store(u.key, u.update)
	} else if outcome == undecided && u.tombstone {
		u.table.MayDelete(u.key)
	}
}

// noteUpdate notes the outcome of a record if its topic is compacted. The produce callbacks call it.
func (p *producer) noteUpdate(s *slot, fate proof.Fate) {
	table := p.load.lastValues[p.load.layout.TopicOf(p.first+s.part)]
	key, tracked := verify.KeyNumber(s.rec.Key, table)
	if !tracked || fate == proof.Failed {
		return
	}
	tombstone := s.rec.Value == nil
	u := keyUpdate{table, key, proof.NewUpdate(proof.Header{Producer: p.id, Seq: s.seq}, s.rec.Offset, tombstone),
		tombstone}
	switch t, transactional := p.cl.(*transactor); {
	case transactional:
		t.updates = append(t.updates, u)
	case fate == proof.Acked:
		u.settle(committed)
	default:
		u.settle(undecided)
	}
}

// skipCleaned returns the offsets from which the partitions must be read. Some brokers advance the log start when
// compaction removes the oldest records.
func (l *load) skipCleaned(ctx context.Context, from []int64) ([]int64, error) {
	if l.lastValues == nil {
		return from, nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.cfg.DeliveryTimeout)
	defer cancel()
	begins, err := l.topics.Begins(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIncomplete, err)
	}
	for index, first := range from {
		if begins[index] < first || !l.facts[l.layout.TopicOf(int32(index))].KeepsKeys {
			begins[index] = first
		}
	}
	return begins, nil
}

// endKey is the key of the record that the sealEnds method writes.
const endKey = "dyno-load-end"

// sealEnds returns the offsets up to which the partitions must be read. A reader recognizes the end of a partition by
// its last record, but compaction can remove a tombstone, an aborted record or a transaction marker. If a compacted
// partition may end with such a record, sealEnds appends a record that compaction keeps.
func (l *load) sealEnds(ctx context.Context, ends []int64) ([]int64, error) {
	if l.lastValues == nil || !l.cfg.deletesKeys() && !l.cfg.Transactions {
		return ends, nil
	}
	cl, err := kgo.NewClient(append(l.producerOpts(), kgo.MaxBufferedRecords(len(ends)))...)
	if err != nil {
		return nil, usage("%w", err)
	}
	closeClient := sync.OnceFunc(cl.Close)
	defer closeClient()
	ctx, cancel := context.WithTimeout(ctx, l.cfg.DeliveryTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, closeClient)() // an idempotent client would wait forever for a record in flight
	var records []*kgo.Record
	for _, index := range every(0, 1, len(ends)) {
		if l.lastValues[l.layout.TopicOf(index)] != nil {
			r := &kgo.Record{Key: []byte(endKey), Value: make([]byte, proof.HeaderBytes)}
			r.Topic, r.Partition = l.layout.Locate(index)
			(&proof.Header{Partition: uint32(r.Partition)}).Stamp(r.Value, r.Key, 0)
			records = append(records, r)
		}
	}
	// Without a producer id, the client's senders would wait for a mutex, which stops a simulated clock.
	_, _, _ = cl.ProducerID(ctx) // ProduceSync retries or reports a failure
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return nil, fmt.Errorf("%w: failed to mark the end of a compacted partition: %w", ErrIncomplete, err)
	}
	ends = slices.Clone(ends)
	for _, r := range records {
		index, _ := l.layout.Index(r.Topic, r.Partition)
		ends[index] = r.Offset
	}
	return ends, nil
}
