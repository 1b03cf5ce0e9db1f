package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/partition"
)

// A compacted partition that asks for a pause gets its batch, and the response names the pause.
func TestCompactionThrottlesProducers(t *testing.T) {
	_, n, addr := start(t)
	topic := n.add("t", 1)
	topic.parts[0].change(func(s *partition.Settings) { s.Compact = true })
	topic.parts[0].with(func(p *fakePart) { p.pause = 3 * time.Second })
	resp := dial(t, addr).ask(produceTo(9, topic, 0, -1, keyedBatch()))
	if e, _ := code1(t, resp); e != codeNone || resp.(*kmsg.ProduceResponse).ThrottleMillis != 3000 {
		t.Errorf("code %d, %+v", e, resp)
	}
}

func keyedBatch() []byte {
	r := kmsg.Record{Key: []byte("k")}
	r.Length = int32(len(r.AppendTo(nil))) - 1 // the length of 0 took one byte
	return seal(&kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, ProducerID: -1, ProducerEpoch: -1,
		FirstSequence: -1, NumRecords: 1, Records: r.AppendTo(nil)})
}
