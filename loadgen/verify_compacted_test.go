package loadgen

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/verify"
)

// keyedRecord returns a record of key 1 with the given sequence number, at that number plus 11.
func keyedRecord(seq int, tombstone bool) *kgo.Record {
	s := slot{value: make([]byte, proof.HeaderBytes)}
	s.rec = kgo.Record{Key: s.key[:], Value: s.value, Offset: 11 + int64(seq), Timestamp: time.UnixMilli(1)}
	putKey(s.rec.Key, 1)
	if tombstone {
		s.makeTombstone()
	}
	h := proof.Header{Run: 1, Seq: uint64(seq)}
	h.Tag(1)
	h.Stamp(s.value, s.rec.Key, 0)
	return &s.rec
}

// compactingProducer returns a producer that has sent the given number of records to a compacted partition.
func compactingProducer(sent int) *producer {
	p := &producer{ledger: proof.NewLedger(1)}
	p.sent.Store(int64(sent))
	for range sent {
		p.ledger.Next(0)
	}
	cfg := &Config{Producers: 1, Verify: true, Workload: Workload{Keys: Keys{Count: 3}}}
	p.load = &load{run: 1, part: part{0, 1}, producers: []*producer{p}}
	p.load.facts = []topicFacts{{Made: true, Compacted: true}}
	p.load.target = target{cfg: cfg, layout: client.NewLayout([]string{"t"}, []int{1})}
	p.load.trackLastValues()
	return p
}

// Each case writes one key. The letters are v for a value and t for a tombstone, in upper case if the outcome of the
// record is unknown. The reader gets the records with the listed sequence numbers.
func TestLastValueOfAKey(t *testing.T) {
	for name, c := range map[string]struct {
		written string
		read    []int
		shift   int64  // moves the records that are read to higher offsets
		want    string // the kind of the offence
	}{
		"not cleaned":                  {"vtv", []int{0, 1, 2}, 0, ""},
		"cleaned":                      {"vtv", []int{2}, 0, ""},
		"lost":                         {"vv", nil, 0, "lost"},
		"stale":                        {"vv", []int{0}, 0, "stale"},
		"stale tombstone":              {"tv", []int{0}, 0, "stale"},
		"old value at the last offset": {"vv", []int{0}, 1, "stale"},
		"old value at a later offset":  {"vv", []int{0}, 2, "stale"},
		"deleted":                      {"vt", []int{0, 1}, 0, ""},
		"deleted and cleaned":          {"vt", nil, 0, ""},
		"resurrected":                  {"vt", []int{0}, 0, "resurrected"},
		"unknown value stored":         {"vV", []int{1}, 0, ""},
		"unknown value not stored":     {"vV", []int{0}, 0, ""},
		"unknown value, then lost":     {"vV", nil, 0, "lost"},
		"older unknown value":          {"Vv", []int{0}, 0, "stale"},
		"unknown tombstone cleaned":    {"vT", nil, 0, ""},
	} {
		p := compactingProducer(len(c.written))
		a := verify.NewAuditor(p.load.verifiedRun(), []int32{0}, []int64{11})
		var records []*kgo.Record
		for seq, kind := range c.written {
			fate := map[bool]proof.Fate{true: proof.Unknown, false: proof.Acked}[kind == 'V' || kind == 'T']
			records = append(records, keyedRecord(seq, kind == 't' || kind == 'T'))
			p.ledger.Settle(0, uint64(seq), fate)
			p.noteUpdate(&slot{rec: *records[seq], seq: uint64(seq)}, fate)
		}
		for _, seq := range c.read {
			records[seq].Offset += c.shift
			a.Records(0, records[seq:seq+1])
		}
		v := a.Finish(false)
		if v.Keys != 1 {
			t.Errorf("%s: %d keys were checked", name, v.Keys)
		}
		checkOffence(t, name, v, c.want)
	}
}

// checkOffence checks that a verification has found only offences of the given kind, and that they are a violation.
func checkOffence(t *testing.T, name string, found *verify.Result, kind string) {
	t.Helper()
	v := &Verification{}
	v.result().Add(found)
	v.result().FindTorn()
	violation := (&Result{Detail: Detail{Verification: v}}).Violation()
	if (violation == "") != (kind == "") || (len(v.Offences) == 0) != (kind == "") {
		t.Errorf("%s: want %q, got the violation %q: %+v", name, kind, violation, v)
	}
	for _, o := range v.Offences {
		if o.Kind != kind {
			t.Errorf("%s: want %q, got %+v", name, kind, o)
		}
	}
}
