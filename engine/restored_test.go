package engine

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/metadata"
)

// TestRestoring: a topic that is being restored serves nobody, becomes one only when it is made, and is a topic like
// others in the end.
func TestRestoring(t *testing.T) {
	b := newTestNode(t)
	alter := func(topic string, op kadm.IncrementalOp) error {
		t.Helper()
		res, err := b.admin().AlterTopicConfigs(soon(t),
			[]kadm.AlterConfig{{Op: op, Name: metadata.RestoreKey, Value: kadm.StringPtr("x")}}, topic)
		if err != nil {
			t.Fatal(err)
		}
		return res[0].Err
	}
	b.topic("usual", 1)
	b.produce("usual", 0, "a")
	wantErr(t, "close a topic that is in use", alter("usual", kadm.SetConfig), kerr.InvalidConfig)
	b.wantValues("usual", 0, 0, "a")

	b.topic("t", 1, metadata.RestoreKey, "x", "retention.ms", "1")
	cl := b.client(kgo.RecordRetries(1), kgo.DisableIdempotentWrite())
	err := cl.ProduceSync(soon(t), &kgo.Record{Topic: "t", Value: []byte("too early")}).FirstErr()
	if !errors.Is(err, kerr.KafkaStorageError) && !errors.Is(err, kgo.ErrRecordRetries) {
		t.Errorf("a producer: %v", err)
	}
	if _, end := b.offsets("t", 0); end != 0 {
		t.Errorf("a producer's record was taken")
	}
	wantCode(t, "fetch", b.fetchCode("t", 0), kerr.KafkaStorageError)
	if s := b.partition("t", 0).Settings(); s.RetentionMS != -1 || s.RetentionBytes != -1 {
		t.Errorf("records may expire before all are there: %+v", s)
	}
	all, err := b.admin().AlterTopicConfigsState(soon(t),
		[]kadm.AlterConfig{{Name: "retention.ms", Value: kadm.StringPtr("2")}}, "t")
	if err != nil || all[0].Err != nil {
		t.Fatal(err, all)
	}
	wantCode(t, "fetch after a client has set all configs that it knows", b.fetchCode("t", 0), kerr.KafkaStorageError)
	wantErr(t, "open it", alter("t", kadm.DeleteConfig), nil)
	b.produce("t", 0, "now")
	b.wantValues("t", 0, 0, "now")
}
