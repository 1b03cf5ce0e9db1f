package replay

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/counters"
	"dyno/engine/enginetest"
)

// The everyday workload counts work that a healthy broker does not do at all. Its data grows in bursts that exceed the
// tail cache and the send windows. Two consumers then read the data, and a third consumer follows one busy
// partition among idle partitions.
var everydayShape = shape{name: "everyday", nodes: 3, partitions: 24, fileBytes: 1 << 20, retentionBytes: -1,
	mailboxBytes: 1 << 20}

const (
	everydayBursts, everydayBatches, everydayRecords = 4, 15, 64 // a burst has 960 KiB
	everydayFetches                                  = 20
)

// everydayRun writes to partition 0, which the first node leads.
type everydayRun struct {
	c        *cluster
	sequence int32
	sent     map[int]uint32
}

func playEveryday(s *counters.Set) error {
	c, err := openCluster(everydayShape)
	if err != nil {
		return err
	}
	r := &everydayRun{c: c, sent: map[int]uint32{}}
	const records = everydayBursts * everydayBatches * everydayRecords
	for _, x := range []struct {
		name    string
		phase   phase
		records int64
		do      func(*meter) error
	}{
		{"warm-up", 0, 0, func(m *meter) error { return r.produce(20, 1, m) }},
		{"grow", growing, records, func(m *meter) error { return r.produce(everydayBursts, everydayBatches, m) }},
		{"move", 0, 0, c.offload},
		{"first-consumer", 0, 0, r.read},
		{"second-consumer", fetching | rereading, records + 20*everydayRecords, r.read},
		{"session", following, everydayFetches * everydayRecords, r.follow},
	} {
		m := newMeter(c)
		if err := x.do(m); err != nil {
			return fmt.Errorf("%s: %w", x.name, err)
		}
		m.add(s, everydayShape.name+"/"+x.name, x.phase, x.records)
	}
	return c.close()
}

func (r *everydayRun) produce(bursts, batches int, m *meter) error {
	b := enginetest.Batch{Producer: producerID, TimeMS: 1_000_000, Values: make([]string, everydayRecords)}
	for range bursts {
		var all burst
		for range batches {
			b.Sequence = r.sequence
			for k := range b.Values {
				b.Values[k], r.sequence = strings.Repeat(fmt.Sprintf("%07d;", r.sequence), 128), r.sequence+1
			}
			batch := b.Encode()
			req := oneRequest(batch).requests[0]
			r.sent[0], all.requests = batchSum(r.sent[0], batch), append(all.requests, req)
			all.frames = append(all.frames,
				kmsg.NewRequestFormatter().AppendRequest(nil, req, int32(len(all.requests)))...)
		}
		if err := r.c.produce(&step{bursts: []burst{all}}, m); err != nil {
			return err
		}
	}
	return nil
}

func (r *everydayRun) read(m *meter) error {
	return r.c.nodes[0].fetchToEnd(map[int]int64{0: 0}, map[int]uint32{}, r.sent, m)
}

// follow opens a fetch session for all partitions, and fetches each new batch of partition 0.
func (r *everydayRun) follow(m *meter) error {
	n := r.c.nodes[0]
	next := map[int]int64{}
	sums := map[int]uint32{0: r.sent[0]}
	end := func(p int) int64 { return int64(n.host.Offsets(p).HighWatermark) }
	for p := range n.host.Partitions() {
		next[p] = end(p)
	}
	var id, epoch int32
	for range everydayFetches {
		if err := r.produce(1, 1, newMeter(r.c)); err != nil {
			return err
		}
		req := n.fetchRequest(next)
		req.SessionID, req.SessionEpoch = id, epoch
		if id != 0 {
			req.Topics[0].Partitions = req.Topics[0].Partitions[:1]
		}
		err := n.exchange(req, m, func(resp *kmsg.FetchResponse) (err error) {
			if id = resp.SessionID; id != 0 {
				epoch++
			}
			_, err = consumeFetchResponse(resp, next, sums)
			return err
		})
		if err != nil {
			return err
		}
	}
	return verifyFetched(next, sums, r.sent, end)
}
