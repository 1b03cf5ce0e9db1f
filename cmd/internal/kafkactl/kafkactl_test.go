package kafkactl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"dyno/internal/simtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// bed is a client of a fake cluster, whose topic t has two partitions.
type bed struct {
	Client
	t       *simtest.T
	cluster *kfake.Cluster
	out     bytes.Buffer
}

func newBed(t *simtest.T) *bed {
	cluster, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	b := &bed{t: t, cluster: cluster}
	b.Client = Client{Kafka: b.connect(), Out: &b.out, Timeout: time.Minute}
	return b
}

func (b *bed) connect(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.cluster.ListenAddrs()...), kgo.Dialer(b.t.Net.DialContext),
		kgo.MetadataMinAge(10*time.Millisecond))...)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(cl.Close)
	return cl
}

// output returns what a successful command has printed.
func (b *bed) output(err error) string {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
	defer b.out.Reset()
	return b.out.String()
}

// prints checks the output of a successful command. Runs of spaces count as one space.
func (b *bed) prints(err error, want ...string) {
	b.t.Helper()
	got := regexp.MustCompile(" +").ReplaceAllString(b.output(err), " ")
	for _, text := range want {
		if !strings.Contains(got, text) {
			b.t.Errorf("printed\n%s\nwant %q", got, text)
		}
	}
}

func (b *bed) fails(err error, want string) {
	b.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		b.t.Errorf("got the error %v, want %q", err, want)
	}
}

// fill writes ten records to each partition. The record at offset i has the time i seconds after the Unix epoch.
func (b *bed) fill() {
	cl := b.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range 20 {
		r := &kgo.Record{Topic: "t", Partition: int32(i / 10), Value: fmt.Append(nil, i),
			Timestamp: time.Unix(int64(i%10), 1e6)}
		b.output(cl.ProduceSync(b.t.Context(), r).FirstErr())
	}
}

func (b *bed) position(text string) Position {
	p, err := ParsePosition(text, time.Unix(10, 0))
	if err != nil {
		b.t.Fatal(err)
	}
	return p
}

func TestTopics(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b, ctx := newBed(t), t.Context()
		b.prints(b.CreateTopics(ctx, []string{"u"}, 3, 1, map[string]*string{"retention.ms": new("5000")}), "u created")
		b.fails(b.ConfigureTopic(ctx, "u", map[string]*string{"retention.ms": nil, "typo": nil}), `no config "typo"`)
		b.prints(b.ConfigureTopic(ctx, "u", nil), "retention.ms 5000 topic")
		b.DryRun = true
		b.prints(b.DeleteTopics(ctx, []string{"t"}), "t would be deleted")
		b.prints(b.ListTopics(ctx, false), "t 2 1\nu 3 1\n")
		b.DryRun, b.JSON = false, true
		b.fails(b.DeleteTopics(ctx, []string{"t*", "u"}), `topic "t*": `)
		b.prints(nil, `{"name":"t*","result":"failed","error":`, `{"name":"u","result":"deleted"}`)
		b.fails(b.DescribeTopic(ctx, "missing"), "UNKNOWN_TOPIC")
		b.prints(b.DescribeTopic(ctx, "t"), `"partition":1,"leader":0,"replicas":[0],"in_sync":[0],"start_offset":0`)
	})
}

func TestProduceAndConsume(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b, ctx := newBed(t), t.Context()
		long := strings.Repeat("x", 200_000)
		for i, c := range []struct{ format, in, want string }{
			{"", "\ufeffa\r\n\r\n\x00\xff\x1b\rb\n" + long, "=a|=|=\x00\xff\x1b\rb|=" + long + "|"},
			{"", "", ""},
			{`%k %v\n`, "k v\r\n", "k=v\r|"},
			{"%v", "\xff\xfe\r\n\x00", "=\xff\xfe\r\n\x00|"},
		} {
			topic := fmt.Sprint("t", i)
			b.output(b.CreateTopics(ctx, []string{topic}, 1, 1, nil))
			b.prints(b.Produce(ctx, topic, strings.NewReader(c.in), Produce{Format: c.format, Partition: -1}),
				fmt.Sprintln(topic, strings.Count(c.want, "|")))
			if got := b.output(b.Consume(ctx, topic, Consume{UntilEnd: true, Format: "%k=%v|"})); got != c.want {
				t.Errorf("input %.40q: consumed %.40q, want %.40q", c.in, got, c.want)
			}
		}
		b.Terminal = true
		b.prints(b.Consume(ctx, "t0", Consume{Count: 3, Format: "%v|"}), "a||\ufffd\ufffd\ufffd\ufffdb|")
		b.JSON = true
		b.prints(b.Consume(ctx, "t3", Consume{Count: 1, Format: "%v"}), `"key":null`, `"value_base64":"//4NCgA="`)
	})
}

func TestProduceFailures(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b, ctx := newBed(t), t.Context()
		b.output(b.CreateTopics(ctx, []string{"small"}, 1, 1, map[string]*string{"max.message.bytes": new("1000")}))
		produce := func(topic string, in io.Reader) error { return b.Produce(ctx, topic, in, Produce{}) }
		b.fails(produce("missing", strings.NewReader("a\n")), "UNKNOWN_TOPIC")
		b.fails(produce("t", strings.NewReader("\xff\xfea\x00\n\x00")), "UTF-16")
		b.fails(produce("small", strings.NewReader("a\n"+strings.Repeat("x", 1e6))), "record 2: the record exceeds")
		b.prints(nil, "small 1\n")
		b.fails(produce("small", io.MultiReader(strings.NewReader("b\npartial"), iotest.ErrReader(io.ErrNoProgress))),
			"failed to read record 2")
		b.prints(nil, "small 1\n")

		// A rejected record ends the command, although the input stays open.
		b.cluster.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
			req := r.(*kmsg.ProduceRequest)
			resp := req.ResponseKind().(*kmsg.ProduceResponse)
			resp.Topics = []kmsg.ProduceResponseTopic{{Topic: req.Topics[0].Topic, TopicID: req.Topics[0].TopicID,
				Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.InvalidRecord.Code}}}}
			return resp, nil, true
		})
		open, _ := io.Pipe()
		defer open.Close()
		b.fails(produce("small", io.MultiReader(strings.NewReader("c\n"), open)), "record 1: INVALID_RECORD")
		b.prints(nil, "small 0\n")
	})
}

func TestConsumeFrom(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b := newBed(t)
		b.fill()
		for from, want := range map[string]string{"-2": "18 19 ", "7": "17 18 19 ", "1s": "19 ", "latest": "",
			"99": ""} {
			o := Consume{From: b.position(from), Partitions: []int32{1}, UntilEnd: true, Format: "%v "}
			if got := b.output(b.Consume(t.Context(), "t", o)); got != want {
				t.Errorf("from %s: %q, want %q", from, got, want)
			}
		}
		b.fails(b.Consume(t.Context(), "t", Consume{Partitions: []int32{2}, Format: "%v"}), "no partition 2")
	})
}

// A leader that cannot tell its end offset still serves records. Only a command that needs the end offset fails.
func TestConsumeWithoutEndOffset(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b := newBed(t)
		b.fill()
		b.cluster.ControlKey(kmsg.ListOffsets.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			b.cluster.KeepControl()
			req := r.(*kmsg.ListOffsetsRequest)
			topic := kmsg.ListOffsetsResponseTopic{Topic: "t"}
			for _, asked := range req.Topics[0].Partitions {
				p := kmsg.NewListOffsetsResponseTopicPartition()
				p.Partition, p.Offset = asked.Partition, 0
				if asked.Timestamp == -1 {
					p.ErrorCode = kerr.OffsetNotAvailable.Code
				}
				topic.Partitions = append(topic.Partitions, p)
			}
			resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
			resp.Topics = append(resp.Topics, topic)
			return resp, nil, true
		})
		o := Consume{From: b.position("earliest"), Partitions: []int32{1}, Count: 2, Format: "%v "}
		b.prints(b.Consume(t.Context(), "t", o), "10 11 ")
		o.UntilEnd = true
		b.fails(b.Consume(t.Context(), "t", o), "OFFSET_NOT_AVAILABLE")
	})
}

func TestConsumeCommitted(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b := newBed(t)
		cl := b.connect(kgo.TransactionalID("id"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for _, value := range []string{"committed", "aborted", "open"} {
			b.output(cl.BeginTransaction())
			b.output(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
			if value != "open" {
				b.output(cl.EndTransaction(t.Context(), value == "committed"))
			}
		}
		for committed, want := range map[bool]string{true: "committed ", false: "committed aborted open "} {
			o := Consume{From: b.position("earliest"), UntilEnd: true, Committed: committed, Format: "%v "}
			if got := b.output(b.Consume(t.Context(), "t", o)); got != want {
				t.Errorf("Committed is %v: printed %q, want %q", committed, got, want)
			}
		}
	})
}

func TestResetOffsets(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b, ctx := newBed(t), t.Context()
		b.fill()
		reset := func(to string, r Reset) error {
			r.To = b.position(to)
			return b.ResetOffsets(ctx, "g", r)
		}
		topic := []string{"t"}
		b.fails(reset("4", Reset{Topics: topic}), "add --create")
		b.prints(reset("4", Reset{Topics: topic, Partitions: []int32{0}, Create: true}), "t 0 - 4 reset\n")
		b.fails(reset("+1", Reset{Topics: topic}), "no offset was changed: t-1 has no committed offset")
		b.DryRun = true
		for to, want := range map[string]string{
			"earliest": "0 would be reset\n", "latest": "10 would be reset\n", "-1": "3 would", "+2": "6 would",
			"1970-01-01T01:00:07+01:00": "7 would", "2s": "8 would", "1969-12-31T23:59:59.999Z": "0 would",
			"2100-01-01T00:00:00Z": "10 would", "-5": "0 would be reset (the requested offset is outside",
			"+9223372036854775807": "10 would be reset (the requested offset is outside",
		} {
			b.prints(reset(to, Reset{}), "RESULT\nt 0 4 "+want)
		}
		b.prints(b.DeleteGroups(ctx, []string{"g"}), "g would be deleted")
		b.prints(b.DescribeGroup(ctx, "g"), "LAG 6\n", "t 0 4 10 6 -\n")
		b.DryRun = false
		b.prints(b.DeleteGroups(ctx, []string{"g"}), "g deleted")
		b.fails(b.DescribeGroup(ctx, "g"), "does not exist")
		for _, text := range []string{"", "1.5", "2026-01-31", "2026-01-31T08:00:00", "+1h"} {
			if p, err := ParsePosition(text, time.Now()); err == nil {
				t.Errorf("%q is accepted as %v", text, p)
			}
		}
	})
}

func TestWaitsForTheCoordinator(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b := newBed(t)
		b.Kafka = b.connect(kgo.RequestRetries(0))
		b.cluster.ControlKey(int16(kmsg.FindCoordinator), func(r kmsg.Request) (kmsg.Response, error, bool) {
			resp := r.ResponseKind().(*kmsg.FindCoordinatorResponse)
			resp.Coordinators = []kmsg.FindCoordinatorResponseCoordinator{
				{Key: "g", ErrorCode: kerr.CoordinatorNotAvailable.Code},
			}
			return resp, nil, true
		})
		b.fails(b.DescribeGroup(t.Context(), "g"), "the group does not exist")
	})
}

func TestClosedOutput(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b := newBed(t)
		b.fill()
		r, w := io.Pipe()
		r.CloseWithError(syscall.EPIPE)
		b.Out = w
		b.output(b.ListTopics(t.Context(), false))
		b.output(b.Consume(t.Context(), "t", Consume{Format: "%v"}))
	})
}

func TestJSONHasNoControlCharacters(t *testing.T) {
	const text = "é<\x1b\x7f\u009b\u202e\U0001fffe"
	var out bytes.Buffer
	var back string
	if err := writeJSON(&out, text); err != nil || json.Unmarshal(out.Bytes(), &back) != nil || back != text ||
		out.String() != `"é<\u001b\u007f\u009b\u202e\ud83f\udffe"`+"\n" {
		t.Errorf("wrote %q: %v", out.String(), err)
	}
}
