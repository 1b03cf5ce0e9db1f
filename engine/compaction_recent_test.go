package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Records with old timestamps are spared after their arrival, also by a new leader and after a restart of all nodes.
func TestCompactionSparesRecentRecords(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		c := newTable(b, compacted...)
		c.alter("segment.ms", "40000")
		c.values["k"] = "v"
		for range 2 {
			r := &kgo.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: time.Now().Add(-time.Hour)}
			if err := c.client.ProduceSync(c.ctx(), r).FirstErr(); err != nil {
				return err
			}
		}
		for i, change := range []func(){
			func() {},
			func() { c.transferLeadership("c", c.leader("c", 0)%3+1) },
			func() { c.powerCut(1); c.powerCut(2); c.powerCut(3); c.start(c.all()...) },
		} {
			change()
			pass(8 * time.Second)
			if g := c.localReplica(1, "c").Generation(); g.Horizon > 0 {
				return fmt.Errorf("step %d: recent records were compacted: %+v", i, g)
			}
		}
		return c.checkAll()
	})
}
