// Package hostingtest runs the replicas of a single node for tests: a real WAL, Raft groups and
// partition files on a file system that the test chooses, without metadata and without a network.
package hostingtest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/wal"
	"dyno/wal/vfs"
)

// The directories of a Node.
const (
	WALDir   = "wal"
	FilesDir = "partitions"
)

// Node is a single test node with id 1. It holds the only replica of each of its partitions. Its methods fail the test
// on an error.
type Node struct {
	*hosting.Manager
	Storage *hosting.Storage
	Raft    *multiraft.Manager

	t      testing.TB
	closed bool
}

// Start starts a node on the data in fs. The node is closed when the test ends.
func Start(t testing.TB, fs vfs.FS, segmentBytes int64) *Node {
	t.Helper()
	n := &Node{Manager: hosting.NewManager(), t: t}
	n.must(fs.MkdirAll(FilesDir))
	n.must(fs.SyncDir("."))
	log, err := wal.Open(wal.Options{FS: fs, Dir: WALDir, SegmentBytes: segmentBytes, SpareSegments: 1,
		HeadBytes: partition.ReplayBytes})
	n.must(err)
	n.Storage = &hosting.Storage{WAL: log, FS: fs, Dir: FilesDir, Logger: slog.New(slog.DiscardHandler)}
	n.Storage.Shared, err = store.NewShared(log, fs, FilesDir)
	n.must(err)
	n.Raft, err = multiraft.New(multiraft.Config{Node: 1, Log: log, TailBytes: 32 << 10})
	n.must(err)
	n.Attach(hosting.Config{Node: 1, Storage: n.Storage, Raft: n.Raft})
	t.Cleanup(func() { _ = n.Stop() }) // the test may have broken the disk
	return n
}

// Stop closes the node. It is idempotent.
func (n *Node) Stop() error {
	if n.closed {
		return nil
	}
	n.closed = true
	return errors.Join(n.Raft.Close(), n.Close(), n.Storage.WAL.Close())
}

func (n *Node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// Spec describes partition p of a topic that retains everything.
func Spec(p int) hosting.Spec {
	return hosting.Spec{
		Name: "t", Topic: ids.TopicID{1}, Number: ids.Partition(p),
		Placement: &metadata.Partition{
			Group:    ids.MetadataGroup + 1 + ids.GroupID(p),
			Replicas: []metadata.Replica{{ID: ids.ReplicaID(100 + p), Node: 1}},
		},
		Settings: partition.Settings{RetentionMS: -1, RetentionBytes: -1},
	}
}

// Host opens a replica and waits until it leads.
func (n *Node) Host(s hosting.Spec) *hosting.Replica {
	n.t.Helper()
	r, err := n.Open(s)
	n.must(err)
	n.must(r.AwaitReplay(n.t.Context()))
	return r
}

// Fill appends the given number of batches, with one record each, and waits until the group's Status shows them as
// applied. The value of a record names its partition and offset, and is padded to the given size in bytes.
func (n *Node) Fill(r *hosting.Replica, count, size int) {
	n.t.Helper()
	for range count {
		label := label(r, r.Offsets().LogEnd)
		n.must(Append(r, append(label, make([]byte, max(0, size-len(label)))...)))
	}
	n.must(r.Group.Call(n.t.Context(), func() {})) // the worker replies to an append before it updates the Status
}

// Verify reads a replica that only Fill has written to. The replica must hold exactly the offsets [from, to), and each
// offset must have the record that Fill wrote there.
func (n *Node) Verify(r *hosting.Replica, from, to ids.Offset) {
	n.t.Helper()
	if o := r.Offsets(); o.LogStart != from || o.HighWatermark != to {
		n.t.Fatalf("partition %d holds [%d, %d), want [%d, %d)", r.Number, o.LogStart, o.HighWatermark, from, to)
	}
	for at := from; at < to; {
		res, err := r.Read(partition.ReadArgs{Offset: at, MaxBytes: 1 << 20, One: true})
		if err != nil || len(res.Batches) == 0 {
			n.t.Fatalf("read partition %d at offset %d: %d batches, %v", r.Number, at, len(res.Batches), err)
		}
		for _, b := range res.Batches {
			if base, _ := partition.BatchRange(b); base != at || !bytes.Contains(b, label(r, at)) {
				n.t.Fatalf("partition %d has a wrong batch at offset %d: %.100q", r.Number, at, b)
			}
			at++
		}
	}
}

func label(r *hosting.Replica, at ids.Offset) []byte {
	return fmt.Appendf(nil, "<%d@%d>", r.Number, at)
}

// TimeMS is the timestamp of every record that Append writes.
const TimeMS = 1_000_000

// Append appends one record with acks=all and returns the outcome.
func Append(r *hosting.Replica, value []byte) error {
	done := make(reply, 1)
	a := &partition.Append{Reply: done, AppendTimeMS: -1}
	a.Data, a.Wait = encode(value), replica.WaitCommit
	var err error
	if a.Batch, err = partition.ParseBatch(a.Data); err != nil {
		return err
	}
	if err := r.Append(a); err != nil {
		return err
	}
	return <-done
}

type reply chan error

// Appended implements partition.Reply.
func (r reply) Appended(a *partition.Append) { r <- a.Err }

// encode returns a v2 record batch with one record.
func encode(value []byte) []byte {
	const lengthEnd, crcAt, attributesAt = 12, 17, 21
	record := kmsg.Record{Value: value}
	buf := record.AppendTo(make([]byte, 0, len(value)+32))
	record.Length = int32(len(buf) - 1) // a length of 0 takes one byte
	b := (&kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: TimeMS, MaxTimestamp: TimeMS,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(buf[:0]),
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[lengthEnd-4:], uint32(len(b)-lengthEnd))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
