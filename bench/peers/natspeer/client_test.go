package natspeer

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"

	"dyno/loadgen"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"
)

// fakeJS accepts messages in place of a real connection.
type fakeJS struct {
	jetstream.JetStream
	sent []*nats.Msg
	err  error
}

func (f *fakeJS) PublishMsgAsync(m *nats.Msg, _ ...jetstream.PublishOpt) (jetstream.PubAckFuture, error) {
	f.sent = append(f.sent, m)
	return nil, f.err
}

func (f *fakeJS) Close() {}

// fates records the outcome passed to each promise, by record value.
type fates map[string]error

func (f fates) send(s *sender, value string) {
	s.TryProduce(context.Background(), &kgo.Record{Value: []byte(value)}, func(r *kgo.Record, err error) {
		if _, twice := f[value]; twice {
			err = errors.New("answered twice")
		}
		f[value] = err
	})
}

func newFakeSender(js *fakeJS) *sender {
	return &sender{js: js, conn: js, streams: []acknowledged{{subject: "s"}}, gone: make(chan struct{}),
		made: map[*nats.Msg]*message{}}
}

// Each message gets exactly one outcome: stored, refused, or unknown if the acknowledgement is missing or may be lost.
func TestSenderSettlesOnce(t *testing.T) {
	js, got := &fakeJS{}, fates{}
	s := newFakeSender(js)
	want := fates{"kept": nil}
	got.send(s, "kept")
	s.complete(js.sent[0], &jetstream.PubAck{Sequence: 1}, nil)
	for err, refused := range map[error]bool{
		nats.ErrDisconnected: false, nats.ErrConnectionClosed: false, nats.ErrTimeout: false, errNoAnswer: false,
		jetstream.ErrNoStreamResponse: true, nats.ErrMaxPayload: true, &jetstream.APIError{Code: 429}: true,
	} {
		if want[err.Error()] = err; refused {
			want[err.Error()] = loadgen.ErrRefused
		}
		got.send(s, err.Error())
		m := js.sent[len(js.sent)-1]
		if m.Subject != "s" || string(m.Data) != err.Error() {
			t.Errorf("sent %+v", m)
		}
		s.complete(m, nil, err)
		s.complete(m, &jetstream.PubAck{Sequence: 2}, nil) // too late
	}
	got.send(s, "open")
	js.err = errors.New("broken")
	got.send(s, "broken")
	if _, told := got["broken"]; told {
		t.Error("a publish on a broken connection completed at once, so the producer would spin")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Flush(ended); !errors.Is(err, errNoAnswer) {
		t.Errorf("Flush with pending messages: %v", err)
	}
	s.Close()
	s.Close()
	got.send(s, "late")
	want["open"], want["broken"], want["late"] = errNoAnswer, js.err, nats.ErrConnectionClosed
	for value, want := range want {
		err, told := got[value]
		if !told || !errors.Is(err, want) || errors.Is(err, loadgen.ErrRefused) != (want == loadgen.ErrRefused) {
			t.Errorf("%s: %v, want %v", value, err, want)
		}
	}
	if a := &s.streams[0]; a.count != 1 || a.last != 1 {
		t.Errorf("%+v", a)
	}
}

// A closed loop sends the next record from the promise, and Flush waits for the last.
func TestSenderIsUsedFromItsPromise(t *testing.T) {
	js := &fakeJS{}
	s := newFakeSender(js)
	left := 3
	var next func(*kgo.Record, error)
	next = func(r *kgo.Record, _ error) {
		if left--; left > 0 {
			s.TryProduce(t.Context(), r, next)
		}
	}
	s.TryProduce(t.Context(), &kgo.Record{}, next)
	for i := range 3 {
		s.complete(js.sent[i], &jetstream.PubAck{Sequence: uint64(i + 1)}, nil)
	}
	if err := s.Flush(t.Context()); err != nil || left != 0 || len(s.made) != 1 {
		t.Errorf("%v, %d left, %d messages made", err, left, len(s.made))
	}
	close(s.gone)
	s.TryProduce(t.Context(), &kgo.Record{}, next)
	if err := s.Flush(t.Context()); !errors.Is(err, nats.ErrConnectionClosed) {
		t.Errorf("Flush on a closed connection: %v", err)
	}
}

// The stored messages are compared with the acknowledged and the sent messages.
func TestCountsTell(t *testing.T) {
	for name, c := range map[string]struct {
		acked []uint64 // sequences
		held  jetstream.StreamState
		sent  int64
		want  Verification
	}{
		"good":    {[]uint64{1, 2, 3}, jetstream.StreamState{Msgs: 3, LastSeq: 3}, 3, Verification{Stored: 3}},
		"unasked": {[]uint64{1, 3}, jetstream.StreamState{Msgs: 3, LastSeq: 3}, 3, Verification{Stored: 3}},
		"fewer": {[]uint64{1, 2, 3}, jetstream.StreamState{Msgs: 1, LastSeq: 3}, 3,
			Verification{Stored: 1, Missing: 2}},
		"shorter": {[]uint64{1, 9}, jetstream.StreamState{Msgs: 2, LastSeq: 2}, 9,
			Verification{Stored: 2, Missing: 7}},
		"repeated": {[]uint64{1, 70, 70}, jetstream.StreamState{Msgs: 70, LastSeq: 70}, 70,
			Verification{Stored: 70, Repeated: 1}},
		"foreign": {[]uint64{1}, jetstream.StreamState{Msgs: 5, LastSeq: 5}, 1, Verification{Stored: 5, Foreign: 4}},
	} {
		s := &system{streams: make([]acknowledged, 1), held: []jetstream.StreamState{c.held}}
		for _, sequence := range c.acked {
			s.streams[0].note(sequence)
		}
		r := &loadgen.Result{}
		r.Sent, c.want.Mode = c.sent, VerifyCounts
		if got := s.verification(r); !reflect.DeepEqual(got, c.want) ||
			(s.Violation(r) != "") != (c.want.Missing+c.want.Repeated+c.want.Foreign > 0) {
			t.Errorf("%s: %+v, want %+v; %q", name, got, c.want, s.Violation(r))
		}
	}
}

func TestViolationNamesAll(t *testing.T) {
	v := Verification{Missing: 1, Repeated: 2, Foreign: 3}
	v.Lost, v.Corrupted, v.Misplaced, v.Duplicated, v.Reordered = 4, 5, 6, 7, 8
	got := v.violation(99)
	for _, want := range []string{"1 missing", "2 acknowledged", "3 stored", "4 lost", "5 corrupted", "6 misplaced",
		"of 99"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
	if strings.Contains(got, "duplicated") || strings.Contains(got, "reordered") {
		t.Errorf("%q: NATS does not guarantee this", got)
	}
}

// Server URLs contain the password, which must not reach the addresses that results contain.
func TestAttachKeepsThePassword(t *testing.T) {
	cfg := loadgen.Config{Brokers: []string{"nats://dyno:secret@127.0.0.1:1"}, Partitions: 4,
		Workload: loadgen.Workload{Size: loadgen.Size{Fixed: 1024}}}
	if err := Attach(&cfg); err != nil || !reflect.DeepEqual(cfg.Brokers, []string{"127.0.0.1:1"}) ||
		cfg.Producers != 4 || cfg.Pending != 2048 {
		t.Errorf("%+v, %v", cfg, err)
	}
	cfg.Brokers = []string{"nats://dyno:secret@%%"}
	if err := Attach(&cfg); !errors.Is(err, loadgen.ErrUsage) || strings.Contains(err.Error(), "secret") {
		t.Errorf("%v", err)
	}
}
