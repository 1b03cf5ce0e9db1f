package engine

import (
	"context"
	"testing"

	"dyno/engine/ids"
)

// These tests have one file for each partition, which is much larger than what the partition is to retain.

const oneFileRecords, oneFileRecordBytes = 80, 25_000

// oneFileTopic returns a node whose topic "t" has nearly all its records in one file.
func oneFileTopic(t *testing.T) (*testNode, []string) {
	b := newTestNode(t, smallLog)
	b.topic("t", 1, "segment.bytes", "1073741824")
	b.node.replicas.List()[0].Files.SetFileLimits(1<<30, 0)
	values := numbered(oneFileRecords, oneFileRecordBytes)
	for _, v := range values {
		b.produce("t", 0, v)
	}
	b.awaitOffload()
	if files := b.node.replicas.List()[0].Files.Files(); len(files) != 1 {
		t.Fatalf("the partition has the files %+v", files)
	}
	return b, values
}

// wantRetained runs retention, and checks that the topic keeps between least and most records, and space only for them.
func (b *testNode) wantRetained(values []string, least, most int) {
	b.t.Helper()
	b.node.retention.Round(context.Background())
	start, end := b.offsets("t", 0)
	if kept := int(end - start); kept < least || kept > most {
		b.t.Fatalf("the topic keeps %d records, want %d to %d", kept, least, most)
	}
	until(b.t, "the space of the expired records is freed", func() bool {
		return b.node.storage.Shared.Stats().LiveBytes <= int64(most)*(oneFileRecordBytes+100)
	})
	b.powerCut(1)
	b.wantValues("t", 0, start, values[start:]...)
}

func TestDeleteRecordsFreesPartOfAFile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b, values := oneFileTopic(t)
		const kept = oneFileRecords * 3 / 10
		if _, err := b.node.replicas.List()[0].DeleteRecords(testCtx(t), ids.Offset(oneFileRecords-kept)); err != nil {
			t.Fatal(err)
		}
		b.wantRetained(values, kept, kept)
	})
}

func TestRetentionBytesBelowTheSizeOfAFile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b, values := oneFileTopic(t)
		if err := b.setTopic("t", "retention.bytes", "1000000"); err != nil {
			t.Fatal(err)
		}
		b.wantRetained(values, 40, 44)
	})
}
