package verify

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// changedSeqMax limits the memory that a damaged sequence number can take.
const changedSeqMax = 1 << 33

// route is the way of a producer's records from a partition of the source to a partition of the output.
type route struct {
	producer       uint32
	source, output int32
}

// Pipeline audits the output of a pipeline, such as a mirror, which may put a record into any partition. It identifies
// each record by its header, and audits it as a record of the partition to which it was written. The run must have one
// topic. Only one goroutine may use a Pipeline at a time.
type Pipeline struct {
	audit      *Auditor
	producers  int
	transforms bool
	highest    map[route]uint64 // the highest sequence number that has arrived
	arrived    []int64          // the memory for the result of Records
}

// NewPipeline returns the auditor of a pipeline's output. The last argument allows the pipeline to change records.
func NewPipeline(run *Run, transforms bool) *Pipeline {
	indexes := make([]int32, run.Layout.Len())
	for i := range indexes {
		indexes[i] = int32(i)
	}
	return &Pipeline{audit: NewAuditor(run, indexes, make([]int64, len(indexes))),
		producers: run.Producers.Writers(0), transforms: transforms, highest: map[route]uint64{}}
}

// Records verifies the records fetched from one partition of the output. It returns the intended times of the run's
// records that have arrived for the first time. The result is valid until the next call.
func (p *Pipeline) Records(records []*kgo.Record) (intended []int64) {
	a := p.audit
	p.arrived = p.arrived[:0]
	producer, sent := -1, uint64(0) // see Auditor.Records
	for _, r := range records {
		if r.Attrs.IsControl() {
			continue
		}
		h, verdict := proof.Decode(r)
		if h.Run != a.run.ID {
			a.v.Foreign++
			continue
		}
		if int(h.Producer) != producer {
			producer, sent = int(h.Producer), 0
			if producer < p.producers {
				sent = a.run.Producers.Sent(producer)
			}
		}
		changed := verdict != proof.Intact
		o := Offence{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Producer: h.Producer, Seq: h.Seq}
		source := a.parts[int32(h.Partition)]
		seqPlausible := !changed || h.Seq < changedSeqMax
		known := source != nil && h.Seq < sent && seqPlausible
		if !known || changed && !p.transforms {
			a.v.found(&a.v.Corrupted, "corrupted", o)
		}
		if !known {
			continue
		}
		a.v.Read++
		if a.sight(source, producer, h.Seq, -1, h.Intended) == proof.Duplicate {
			a.v.found(&a.v.Duplicated, "duplicated", o)
			continue
		}
		// Records have an order only within one partition of the output.
		if key := (route{h.Producer, source.index, r.Partition}); h.Seq < p.highest[key] {
			a.v.found(&a.v.Reordered, "reordered", o)
		} else {
			p.highest[key] = h.Seq
		}
		p.arrived = append(p.arrived, h.Intended)
	}
	return p.arrived
}

// Undecodable counts a batch in a partition of the output that could not be decoded.
func (p *Pipeline) Undecodable(topic string, partition int32) {
	p.audit.v.undecodable(Offence{Topic: topic, Partition: partition, Offset: -1})
}

// Gaps returns the number of missing records that a later record of the same producer and partition has overtaken.
func (p *Pipeline) Gaps() int64 { return p.audit.gaps }

// Publish is like Auditor.Publish.
func (p *Pipeline) Publish() { p.audit.Publish() }

// Finish is like Auditor.Finish.
func (p *Pipeline) Finish(unfinished bool) *Result { return p.audit.Finish(unfinished) }
