package conformance

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestRareWrongAnswer lets one in 50 fenced EndTxn requests report success. The replay must report each such answer.
func TestRareWrongAnswer(t *testing.T) {
	s, dyno := load(t), startDyno(t, kinds[0])
	jobs := slices.DeleteFunc(s.jobs(kinds[0], served(t, dyno)), func(j job) bool {
		return j.file != "transactions" || !strings.Contains(j.name, "fenced")
	})
	var fenced, wrong atomic.Int64
	dyno.falsify = func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.EndTxnResponse)
		if ok && r.ErrorCode == kerr.ProducerFenced.Code && fenced.Add(1)%50 == 1 {
			r.ErrorCode = 0
			wrong.Add(1)
		}
	}
	report := strings.Join(s.replay(t, dyno, jobs), "\n")
	if got := strings.Count(report, "Kafka PRODUCER_FENCED, dyno NONE"); got == 0 || got != int(wrong.Load()) {
		t.Errorf("%d answers were wrong, and the replay reports %d:\n%s", wrong.Load(), got, report)
	}
}
