package verify

import (
	"bytes"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// KeyBytes is the length of a generated key, which consists of "key-" and a decimal number.
const KeyBytes = 16

// KeyNumber returns the number of a generated key. It returns false for any other key, or a key outside the table.
func KeyNumber(key []byte, table proof.LastValues) (int, bool) {
	digits, hasPrefix := bytes.CutPrefix(key, []byte("key-"))
	n, err := strconv.ParseUint(string(digits), 10, 31)
	generated := hasPrefix && len(key) == KeyBytes && err == nil
	return int(n), generated && int(n) < len(table)
}

// seeKey notes a record that was read from a compacted partition. The ledger is nil if the record belongs to another
// writer.
func (p *partitionAudit) seeKey(r *kgo.Record, h proof.Header, ledger *proof.Partition) {
	if key, tracked := KeyNumber(r.Key, p.lastValues); tracked {
		stored := ledger != nil && ledger.Certain(h.Seq)
		p.lastValues.See(key, proof.NewUpdate(h, r.Offset, r.Value == nil), stored)
	}
}

// checkKeys checks the last value of every key of a topic, after all partitions of the topic have been read.
func (a *Auditor) checkKeys(topic int, table proof.LastValues) {
	v := &a.v
	from, _ := a.run.Layout.Range(topic)
	for key := range table {
		state, offset := table.State(key)
		if state != proof.KeyUnused {
			v.Keys++
		}
		if state == proof.KeyUnused || state == proof.KeyCorrect {
			continue
		}
		name, partition := a.run.Producers.Key(topic, key)
		o := a.offence(from+partition, offset)
		o.Key = name
		switch state {
		case proof.KeyStale:
			v.found(&v.Stale, "stale", o)
		case proof.KeyResurrected:
			v.found(&v.Resurrected, "resurrected", o)
		default:
			v.found(&v.Lost, "lost", o)
		}
	}
}
