package verify

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
)

// Counter checks and counts records without their ledgers, so it finds only corruption. It is safe for concurrent use.
type Counter struct {
	Layout *client.Layout

	mu    sync.Mutex
	v     Result // guarded by mu
	bytes int64  // guarded by mu
}

// Records verifies and counts the records fetched from one partition.
func (n *Counter) Records(index int32, records []*kgo.Record) {
	o := offenceAt(n.Layout, index, 0)
	var good, foreign, bytes int64
	for _, r := range records {
		if r.Attrs.IsControl() {
			continue
		}
		bytes += int64(len(r.Key) + len(r.Value))
		switch h, verdict := proof.Decode(r); {
		case verdict == proof.Foreign:
			foreign++
		case verdict == proof.Corrupt, int32(h.Partition) != r.Partition:
			n.mu.Lock()
			o.Offset = r.Offset
			o.Producer = h.Producer
			o.Seq = h.Seq
			n.v.found(&n.v.Corrupted, "corrupted", o)
			n.mu.Unlock()
		default:
			good++
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.v.Read += good
	n.v.Foreign += foreign
	n.bytes += bytes
}

// Total returns the number of records read so far.
func (n *Counter) Total() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.v.Read + n.v.Foreign + n.v.Corrupted - n.v.Undecodable
}

// Undecodable counts a batch that could not be decoded when it was fetched from an offset of a partition.
func (n *Counter) Undecodable(index int32, offset int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.v.undecodable(offenceAt(n.Layout, index, offset))
}

// Finish returns the findings, and the bytes of all keys and values. All readers must have ended.
func (n *Counter) Finish() (_ *Result, bytes int64) { return &n.v, n.bytes }
