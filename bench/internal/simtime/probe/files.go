package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/prometheus/procfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
	"dyno/engine"
	"dyno/wal"
	"dyno/wal/vfs"
)

// The model makes no system calls, and its nodes have small budgets. One workload therefore runs a single node with the
// default sizes on the real disk, and asks the kernel what it has read and written. It times nothing.

// The records fit into the node's cache, but not into one segment of the WAL.
const fileRecords, fileRecordBytes = 4500, 16 << 10

// inspectFiles writes records, and reads them from the node's cache. After a restart, it reads them twice, and restarts
// again. The page cache should serve what has been read before. At last, it reads from the disk itself.
func inspectFiles(meter *work.Meter) (figures []wire.Figure) {
	exe, err := os.Executable()
	must(err)
	dir, err := os.MkdirTemp(filepath.Dir(exe), "files") // if the workload fails, it is removed with the probe
	must(err)
	must(engine.Format(vfs.OS(), dir, "files", 1))
	n := &node{cfg: engine.Config{DataDir: dir, KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0", NodeID: 1,
		Log: slog.New(slog.DiscardHandler), WAL: engine.WALConfig{Space: wal.SpaceAllocated}}} // zeros depend on time
	must(n.start())
	t := topic{name: "files", leaders: []int32{1}}
	withClient := func(use func(*kgo.Client) error, opts ...kgo.Opt) func() {
		return func() {
			cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(n.process.KafkaAddr()), kgo.MetadataMinAge(50*ms),
				kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1))...)
			must(err)
			defer cl.Close()
			must(use(cl))
		}
	}
	write := withClient(func(cl *kgo.Client) error {
		reply(kadm.NewClient(cl).CreateTopic(context.Background(), 1, 1, nil, t.name)).must()
		var records []*kgo.Record
		for number := range fileRecords {
			records = append(records, t.record(number, fileRecordBytes))
		}
		return produce(cl, records...)()
	})
	read := withClient(func(cl *kgo.Client) error { return receive(cl, fileRecords) }, kgo.ConsumeTopics(t.name))
	writeInterleaved := withClient(interleave, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	readOne := withClient(func(cl *kgo.Client) error { return receive(cl, interleavedBatches) },
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{interleaved: {0: kgo.NewOffset().At(0)}}))
	restart := func() { must(errors.Join(n.process.Close(), n.start())) }
	coldStart := func() {
		must(errors.Join(n.process.Close(), filepath.WalkDir(dir, evict), n.start(), filepath.WalkDir(dir, evict)))
	}
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"produce-interleaved", writeInterleaved}, // comes first, because the newest segment is read differently
		{"produce", write}, {"read-recent", read}, {"start", restart}, {"read-backlog", read}, {"read-again", read},
		{"start-again", restart}, {"start-cold", coldStart},
		{"read-one-of-many", readOne}, {"read-cold", read},
	} {
		figures = append(figures, askKernel(meter, step.name, step.do)...)
		if figures[0].Value < interleavedPartitions*interleavedBatches*interleavedBytes {
			must(errors.New("the kernel does not count the writes to the temporary directory"))
		}
	}
	must(errors.Join(n.process.Close(), os.RemoveAll(dir)))
	return figures
}

// askKernel returns what a step has cost the kernel, beginning with the bytes of the disk.
func askKernel(meter *work.Meter, step string, do func()) (figures []wire.Figure) {
	before, since := readTraffic(), meter.Watch()
	do()
	after, statements := readTraffic(), since().Statements.ByFunction()
	after[wire.FullSyncs] = statements["unix.Fsync"] + statements["syscall.Fsync"]
	for _, s := range []string{wire.DiskBytes, wire.SystemCalls, wire.FullSyncs} {
		figures = append(figures, workFigure(step, s, map[string]float64{"node 1": after[s] - before[s]}, 1,
			wire.RealThresholds[s]))
	}
	return figures
}

const interleaved, interleavedPartitions, interleavedBatches, interleavedBytes = "interleaved", 100, 80, 4 << 10

// interleave writes small batches to many partitions in turn.
func interleave(cl *kgo.Client) error {
	reply(kadm.NewClient(cl).CreateTopic(context.Background(), interleavedPartitions, 1, nil, interleaved)).must()
	t := topic{name: interleaved, leaders: make([]int32, interleavedPartitions)}
	for range interleavedBatches {
		var records []*kgo.Record
		for p := range interleavedPartitions {
			records = append(records, t.record(p, interleavedBytes))
		}
		if err := produce(cl, records...)(); err != nil {
			return err
		}
	}
	return nil
}

// evict removes a file from the page cache.
func evict(name string, e fs.DirEntry, err error) error {
	if err != nil || e.IsDir() {
		return err
	}
	f, err := os.Open(name)
	if err != nil {
		return nil // the node has deleted the file meanwhile
	}
	return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

// readTraffic returns the reads and writes of this process so far, by statistic.
func readTraffic() map[string]float64 {
	self, err := procfs.Self()
	must(err)
	io, err := self.IO()
	must(err)
	return map[string]float64{wire.DiskBytes: float64(io.ReadBytes + io.WriteBytes),
		wire.SystemCalls: float64(io.SyscR + io.SyscW)}
}
