package engine

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/metadata"
)

// TestRestoring checks that a topic rejects produce and fetch requests while it is being restored, that the restore
// flag can be set only at creation, and that the topic works normally once the flag is removed.
func TestRestoring(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		alter := func(topic string, op kadm.IncrementalOp) error {
			t.Helper()
			res, err := b.admin().AlterTopicConfigs(testCtx(t),
				[]kadm.AlterConfig{{Op: op, Name: metadata.RestoreKey, Value: new("x")}}, topic)
			if err != nil {
				t.Fatal(err)
			}
			return res[0].Err
		}
		b.topic("usual", 1)
		b.produce("usual", 0, "a")
		wantErr(t, "set the restore flag on an existing topic", alter("usual", kadm.SetConfig), kerr.InvalidConfig)
		b.wantValues("usual", 0, 0, "a")

		b.topic("t", 1, metadata.RestoreKey, "x", "retention.ms", "1")
		cl := b.client(kgo.RecordRetries(1), kgo.DisableIdempotentWrite())
		err := cl.ProduceSync(testCtx(t), &kgo.Record{Topic: "t", Value: []byte("too early")}).FirstErr()
		if !errors.Is(err, kerr.KafkaStorageError) && !errors.Is(err, kgo.ErrRecordRetries) {
			t.Errorf("produce during a restore: %v", err)
		}
		if _, end := b.offsets("t", 0); end != 0 {
			t.Errorf("a record was appended during a restore")
		}
		wantCode(t, "fetch", b.fetchCode("t", 0), kerr.KafkaStorageError)
		if s := b.partition("t", 0).Settings(); s.RetentionMS != -1 || s.RetentionBytes != -1 {
			t.Errorf("retention is active during a restore: %+v", s)
		}
		all, err := b.admin().AlterTopicConfigsState(testCtx(t),
			[]kadm.AlterConfig{{Name: "retention.ms", Value: new("2")}}, "t")
		if err != nil || all[0].Err != nil {
			t.Fatal(err, all)
		}
		wantCode(t, "fetch after a client has replaced all configs", b.fetchCode("t", 0), kerr.KafkaStorageError)
		wantErr(t, "remove the restore flag", alter("t", kadm.DeleteConfig), nil)
		b.produce("t", 0, "now")
		b.wantValues("t", 0, 0, "now")
	})
}
