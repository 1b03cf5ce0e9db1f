package main

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/wal/vfs"
)

// scrubEvery is the time between two passes of the scrub in the workloads that repair a batch.
const scrubEvery = 10 * time.Second

// event runs the event of the mix.
func (l *mixedLoad) event() {
	for _, cl := range l.producers {
		cl.Close()
	}
	n, name := l.nodes[0], string(l.mix[0])
	regularity := wire.Irregular
	if l.mix.Has(wire.Idle) {
		time.Sleep(40 * time.Second) // the erasure ends, and the nodes return their free memory
		regularity = wire.Steady
	}
	l.count(name, regularity, func() int {
		end := time.Now().Add(eventTime)
		switch l.mix[0] {
		case wire.Restart:
			l.timed("stop", time.Second, n.stop)
			l.timed("start", time.Second, n.start)
		case wire.Crash:
			l.kill(n)
			l.timed("start", time.Second, n.start)
		case wire.Move:
			must(l.reassign(2, 3))
			l.timed("move", time.Second, func() error { return l.reassign(1, 2, 3) })
		case wire.CatchUp:
			l.kill(n)
			l.fill(l.newClient(), 600<<10)
			l.timed("start", 2*time.Second, n.start)
		case wire.Repair:
			l.repair(n)
		}
		time.Sleep(time.Until(end))
		return 1
	})
}

// eventTime is longer than any event, so that all seeds idle for about the same time.
const eventTime = 12 * time.Second

// fill writes about the given number of bytes to the topic.
func (l *mixedLoad) fill(cl *kgo.Client, bytes int) {
	l.step = "the writes of the event"
	for n := range bytes / (batchRecords * recordBytes) {
		must(produce(cl, l.batch(int32(n%len(l.topic.leaders)), n%batchKinds)...)())
	}
}

// reassign gives all partitions the same replicas, and waits for the end of the moves.
func (l *mixedLoad) reassign(replicas ...int32) error {
	l.step = "the moves"
	ctx, admin := context.Background(), kadm.NewClient(l.admin)
	var moves kadm.AlterPartitionAssignmentsReq
	var partitions kadm.TopicsSet
	for p := range l.topic.leaders {
		moves.Assign(l.topic.name, int32(p), replicas)
		partitions.Add(l.topic.name, int32(p))
	}
	reply(admin.AlterPartitionAssignments(ctx, moves)).must()
	for {
		time.Sleep(200 * ms)
		if left, err := admin.ListPartitionReassignments(ctx, partitions); err != nil || len(left.Sorted()) == 0 {
			return err
		}
	}
}

// repair damages all copies that a node has of a batch, and waits until the node has a good copy again.
func (l *mixedLoad) repair(n *node) {
	cl, mark := l.newClient(), []byte("this record will be damaged")
	t := l.createTopic(mixedName+"-damaged", []int32{2})
	must(produce(cl, &kgo.Record{Topic: t.name, Value: mark})())
	l.fill(cl, 16<<10) // the WAL writes its last block again
	time.Sleep(100 * ms)
	l.step = "the repair"
	if !n.visitCopies(mark, damage) {
		must(errors.New("the node has not stored the batch that was to be damaged"))
	}
	for time.Sleep(scrubEvery); !n.visitCopies(mark, func(vfs.File, int64) {}); {
		time.Sleep(time.Second)
	}
}

// visitCopies reports whether a file of the node contains the mark, and visits each such file. It takes no time.
func (n *node) visitCopies(mark []byte, visit func(f vfs.File, at int64)) (found bool) {
	var content []byte
	n.eachFile(func(_ string, f vfs.File) {
		size, err := f.Size()
		must(err)
		content = slices.Grow(content[:0], int(size))[:size]
		read, _ := f.ReadAt(content, 0) // an empty file has nothing to read
		if at := bytes.Index(content[:read], mark); at >= 0 {
			visit(f, int64(at))
			found = true
		}
	})
	return found
}

// damage destroys a byte of a file.
func damage(f vfs.File, at int64) {
	var b [1]byte
	_, readErr := f.ReadAt(b[:], at)
	_, err := f.WriteAt([]byte{^b[0]}, at)
	must(errors.Join(readErr, err, f.Datasync()))
}
