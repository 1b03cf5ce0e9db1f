package conformance

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
)

// TestRareWrongAnswer lets one in 50 fenced EndTxn requests report success. The replay must report each such answer.
func TestRareWrongAnswer(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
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
	})
}

// TestPatternsAreNarrow checks that the list does not explain wrong answers that resemble deliberate differences.
func TestPatternsAreNarrow(t *testing.T) {
	const earlier = "ConsumerGroupHeartbeat {InstanceID: one, MemberEpoch: -1}\nJoinGroup {InstanceID: one}\n"
	list, err := readDifferences()
	must(t, err)
	for _, mismatch := range []string{
		"JoinGroup v9 ErrorCode: Kafka FENCED_INSTANCE_ID, dyno NONE",
		"Heartbeat v4 ErrorCode: Kafka UNKNOWN_MEMBER_ID, dyno REBALANCE_IN_PROGRESS",
		"DescribeGroups v6 Groups/$g/State: Kafka Stable, dyno Dead",
		"DescribeGroups v6 Groups/$g/ErrorCode: Kafka NONE, dyno NOT_COORDINATOR",
		"DescribeGroups v6 Groups/$g+: Kafka [{}], dyno [{}, {}]",
		"ListGroups v5 Groups: Kafka {$g: {}}, dyno null",
		"ConsumerGroupHeartbeat v1 MemberEpoch: Kafka 2, dyno 1",
		"EndTxn v5 ErrorCode: Kafka UNKNOWN_SERVER_ERROR, dyno NONE",
		"Produce v13 Topics/$t/Partitions/0/ErrorCode: Kafka UNKNOWN_SERVER_ERROR, dyno NONE",
		"Produce v13 Topics/$t/Partitions/0/ErrorCode: Kafka INVALID_RECORD, dyno MESSAGE_TOO_LARGE",
		"Produce v13 Topics/$t/Partitions/0/LogAppendTime: Kafka later, dyno null",
	} {
		st, err := parseStep(strings.Fields(mismatch)[0] + " brief {}")
		must(t, err)
		if p := explain(list, earlier, st, mismatch); p != nil {
			t.Errorf("the pattern %s explains %s", p.Field, mismatch)
		}
	}
}

// A batch that sets a field to a valid value is not malformed.
func TestValidBatchIsNotExcused(t *testing.T) {
	const mismatch = "Produce v13 Topics/$t/Partitions/0/ErrorCode: Kafka INVALID_TIMESTAMP, dyno CORRUPT_MESSAGE"
	list, err := readDifferences()
	must(t, err)
	for _, field := range []string{"BadCRC: false", "Magic: 2", "Copies: 1", "BaseOffset: 0", "Producer: -1"} {
		st, err := parseStep("Produce brief {Topics: [{Partitions: [{Records: {" + field + "}}]}]}")
		must(t, err)
		if p := explain(list, "", st, mismatch); p != nil {
			t.Errorf("the pattern %s matches a batch with %s", p.Step, field)
		}
	}
}

// The pattern for the first batch of a producer also matches its later batches, which dyno must accept.
func TestOnlyMarkedStepsMayDiffer(t *testing.T) {
	const produce = "Produce v13 {Topics: [{Partitions: [{Records: {Producer: $a.producer, Sequence: 1}}]}]}"
	s := load(t)
	for line, want := range map[string]int{produce: 1, "! " + produce: 0} {
		file := &script{steps: map[int]*step{}}
		must(t, file.add("== a batch"))
		must(t, file.add(line))
		report := s.unexplained(t, job{scenario: file.scenarios[0]}, []string{"{}"},
			[]string{"{ErrorCode: OUT_OF_ORDER_SEQUENCE_NUMBER}"})
		if len(report) != want {
			t.Errorf("%s: the report is %q, want %d mismatches", line, report, want)
		}
	}
}
