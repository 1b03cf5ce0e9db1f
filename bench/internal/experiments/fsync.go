package experiments

import (
	"fmt"
	"path/filepath"
	"strconv"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/scenario"
)

var fsync = definition{
	purpose: "the fastest way to write and sync a log, and dyno's log vs. the logs of etcd and HashiCorp",
	question: "Which is fastest for a log that syncs every write: a growing file, or fallocated, zero-filled or " +
		"recycled space? One shared log, or a file per partition? Does dyno's log keep up with a raw write loop, " +
		"and is it faster than the logs of etcd and HashiCorp?",
	expectation: "Previously written space beats fallocated space by 1.5x at 4 KiB and by 2x from 64 KiB, because " +
		"its sync needs no journal commit. Recycled and zero-filled space perform equally. O_DIRECT|O_DSYNC is " +
		"close to written space. Three processes share the disk's flushes and gain little. With a file per " +
		"partition, throughput falls as partitions are added; with one log it does not. dyno's group commit reaches " +
		"0.9x of the raw loop on written space. It beats both other logs, even if they receive the same batches.",
	build: buildFsync,
}

const (
	fsyncReps     = 10 // repetitions of each configuration with a performance target
	peerAppenders = 64 // concurrent appenders in the configurations that compare logs
)

// Systems lists the log implementations that a dyno child process can benchmark. The dyno-peers binary provides the
// third-party implementations.
var Systems = map[string]cell.System{sysFiles: cell.Files, sysDyno: cell.WAL, sysShipped: cell.WALShipped}

// These names identify the benchmarked log implementations in job specs and configurations.
const (
	sysDyno    = "dyno"
	sysShipped = "dyno-shipped"
	sysFiles   = "files"
	sysEtcd    = "etcd-wal"
	sysRaftWAL = "raft-wal"
)

// fsyncPlan builds the configurations of the fsync experiment.
type fsyncPlan struct{ scenario.Plan }

func buildFsync(cfg lab.ExperimentConfig) lab.Experiment {
	p := fsyncPlan{scenario.Plan{Cfg: cfg, E: lab.Experiment{Units: lab.CellUnits, Columns: lab.CellColumns,
		DiskNeed: 8 << 30, // the largest configuration has three processes, each with old and new files
		Config: map[string]any{"fsync": true, "appenders": peerAppenders, "peer_record_bytes": conclusion.Kib,
			"repetitions_headline": cfg.Headline(fsyncReps), "repetitions": cfg.Plain()}}}}
	p.space()
	p.commit()
	p.partitions()
	p.peers()
	return p.E
}

// total returns the number of bytes that a configuration writes for a given write size. The total is large enough that
// writing takes at least 250 ms, even at 1.5 GB/s. The total is also small enough for the experiment to finish in about
// 20 minutes, including preparing the space and reading every byte back.
func (p *fsyncPlan) total(size int) int64 {
	t := int64(384 * conclusion.Mib)
	switch {
	case size <= 4*conclusion.Kib:
		t = 48 * conclusion.Mib
	case size <= 16*conclusion.Kib:
		t = 128 * conclusion.Mib
	case size <= 256*conclusion.Kib:
		t = 256 * conclusion.Mib
	}
	if p.Cfg.Quick {
		t /= 32
	}
	return max(t, int64(8*size))
}

// raw adds a configuration that runs a plain write-and-sync loop in the given number of processes.
func (p *fsyncPlan) raw(name, block, mode string, size, processes, reps int) {
	total := p.total(size) / int64(processes)
	p.Add(lab.Cell{Arm: name, Block: block, Repetitions: reps,
		Params: map[string]string{"space": mode, "write": conclusion.SizeName(size),
			"processes": strconv.Itoa(processes)},
		Jobs: func(dir string, seed uint64) (tasks []lab.Task) {
			for i := range processes {
				tasks = append(tasks,
					lab.Task{Work: lab.WorkRaw, Spec: cell.RawSpec{Dir: filepath.Join(dir, strconv.Itoa(i)),
						Mode: mode, WriteBytes: size, TotalBytes: max(total, int64(size)), Seed: seed<<8 + uint64(i)}})
			}
			return tasks
		}})
}

// append adds a configuration in which concurrent appenders write to a log.
func (p *fsyncPlan) append(name, block string, spec cell.AppendSpec, reps int) *lab.Cell {
	peers := spec.System == sysEtcd || spec.System == sysRaftWAL
	return p.Add(lab.Cell{Arm: name, Block: block, Repetitions: reps,
		Params: map[string]string{"system": spec.System, "mode": spec.Mode,
			"record":    conclusion.SizeName(spec.RecordBytes),
			"appenders": strconv.Itoa(spec.Appenders), "streams": strconv.Itoa(spec.Streams),
			"records": strconv.FormatInt(spec.Records, 10)},
		Jobs: func(dir string, seed uint64) []lab.Task {
			spec.Dir, spec.Seed = filepath.Join(dir, "0"), seed
			return []lab.Task{{Peers: peers, Work: lab.WorkAppend, Spec: spec}}
		}})
}

// space adds a configuration for each combination of file allocation method, write size and number of processes.
func (p *fsyncPlan) space() {
	for _, size := range []int{4 * conclusion.Kib, 32 * conclusion.Kib, 64 * conclusion.Kib, 256 * conclusion.Kib,
		conclusion.Mib} {
		for _, processes := range []int{1, 3} {
			name := fmt.Sprintf("-%s-%dp", conclusion.SizeName(size), processes)
			for _, mode := range []string{cell.Grow, cell.Fallocate, cell.Zero, cell.Recycled, cell.Direct} {
				p.raw("space/"+mode+name, "space"+name, mode, size, processes, p.Cfg.Plain())
			}
		}
	}
}

// recordsPerSyncMax limits the mean number of records per sync in the configurations named commit/wal. A repetition
// above the limit is not comparable with a plain loop that syncs every write.
const recordsPerSyncMax = 1.02

// commit adds the configurations that compare dyno's log with a raw loop, which writes and syncs a file directly. Each
// write contains one record, so the log and the loop write and sync the same bytes. A single appender waits for each
// append, so the log's time includes the round trip to the flusher. A repetition in which records shared syncs is
// invalid. The configuration wal-2 has no target; its two appenders share most syncs. The configuration raw-direct
// bypasses the page cache, as dyno's log does.
//
// The two loops that overwrite previously written space are also compared with the loop on fallocated space. If neither
// dyno's log nor these loops gain the expected speed from overwriting, the cause is the disk and not the log.
func (p *fsyncPlan) commit() {
	reps := p.Cfg.Headline(fsyncReps)
	gains := map[int]float64{4 * conclusion.Kib: 1.5, 64 * conclusion.Kib: 2, 256 * conclusion.Kib: 2,
		conclusion.Mib: 2}
	for _, size := range []int{4 * conclusion.Kib, 16 * conclusion.Kib, 64 * conclusion.Kib, 256 * conclusion.Kib,
		conclusion.Mib} {
		name := conclusion.SizeName(size)
		block := "commit-" + name
		wal := "commit/wal-" + name
		written := "commit/raw-written-" + name
		direct := "commit/raw-direct-" + name
		reserved := "commit/raw-fallocated-" + name
		p.raw(written, block, cell.Zero, size, 1, reps)
		p.raw(reserved, block, cell.Fallocate, size, 1, reps)
		p.raw(direct, block, cell.DirectSync, size, 1, reps)
		spec := cell.AppendSpec{System: sysDyno, Mode: cell.Usual, Appenders: 1, Streams: 1, RecordBytes: size,
			Records: p.total(size) / int64(size)}
		p.append(wal, block, spec, reps).RecordsPerSyncMax = recordsPerSyncMax
		spec.Appenders = 2
		p.append("commit/wal-2-"+name, block, spec, reps)
		p.AtLeast("dyno's log vs. the raw loop on written space, "+name, "throughput", wal, written, 0.9)
		if gain := gains[size]; gain > 0 {
			p.AtLeast("dyno's log vs. the raw loop on fallocated space, "+name, "throughput", wal, reserved, gain)
			p.AtLeast("the raw loop on written space vs. fallocated space, "+name, "throughput", written, reserved,
				gain)
			p.AtLeast("the raw loop with direct I/O vs. fallocated space, "+name, "throughput", direct, reserved, gain)
		}
	}
}

// records returns the number of records for a configuration with peerAppenders appenders. A full run uses the number in
// the argument, and a quick run uses fewer records.
func (p *fsyncPlan) records(usual int64) int64 {
	if p.Cfg.Quick {
		return 2 * conclusion.Kib
	}
	return usual
}

// partitions adds configurations that spread a fixed number of bytes over an increasing number of partitions.
func (p *fsyncPlan) partitions() {
	for _, n := range []int{1, 16, 128, 1024} {
		for _, config := range [][2]string{{"one-wal", sysDyno}, {"file-each", sysFiles}} {
			p.append(fmt.Sprintf("partitions/%s-%d", config[0], n), fmt.Sprintf("partitions-%d", n),
				cell.AppendSpec{System: config[1], Mode: cell.Usual,
					Appenders: peerAppenders, Streams: n, RecordBytes: conclusion.Kib,
					Records: p.records(32 * conclusion.Kib)}, p.Cfg.Plain())
		}
	}
}

// peers adds the configurations that compare dyno's log with etcd's WAL and HashiCorp's raft-wal. In the mode
// cell.Usual, those two libraries sync once per append, so they are given fewer records.
func (p *fsyncPlan) peers() {
	for _, mode := range []string{cell.Usual, cell.Batched} {
		for _, system := range []string{sysShipped, sysDyno, sysEtcd, sysRaftWAL} {
			records := int64(192 * conclusion.Kib)
			if mode == cell.Usual && (system == sysEtcd || system == sysRaftWAL) {
				records = 8 * conclusion.Kib
			}
			p.append("peers/"+mode+"-"+system, "peers-"+mode,
				cell.AppendSpec{System: system, Mode: mode, Appenders: peerAppenders, Streams: 1,
					RecordBytes: conclusion.Kib, Records: p.records(records)}, p.Cfg.Headline(fsyncReps))
		}
		for _, peer := range []string{sysEtcd, sysRaftWAL} {
			p.AtLeast(fmt.Sprintf("dyno's log as shipped vs. %s, 64 appenders of 1 KiB, %s", peer, mode), "throughput",
				"peers/"+mode+"-"+sysShipped, "peers/"+mode+"-"+peer, 1)
		}
	}
}
