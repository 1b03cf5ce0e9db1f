package main

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
	"dyno/internal/simdisk"
	"dyno/wal/vfs"
)

// newDisk returns an idle disk with an empty page cache.
func (r *run) newDisk() *simdisk.Disk {
	d := simdisk.New(simdisk.Limits{BytesPerSecond: cmp.Or(r.diskRate, wire.DiskRate), OpTime: wire.Access,
		FlushTime: wire.Sync, DiscardBytesPerSecond: wire.DiscardRate, CacheBytes: wire.PageCache,
		ReadAheadBytes: wire.ReadAhead})
	d.Vary(wire.Jitter, r.newRand())
	d.Observe(r.noteDiskCall)
	return d
}

// mount returns the node's file system. A commit without roles is also too old to ask the model what it asks the
// kernel, such as which pages are cached. A newer commit that is compared with it must not have that
// advantage.
func (n *node) mount() vfs.FS {
	fsys := simdisk.Mount[vfs.FS, vfs.File](n.mem, n.disk)
	if observeRoles == nil {
		return plainFS{fsys}
	}
	return fsys
}

// plainFS and plainFile hide all methods that package vfs does not export.
type plainFS struct{ vfs.FS }

type plainFile struct {
	vfs.File
	vfs.Sparse
}

func (p plainFS) Create(name string) (vfs.File, error) { return hidden(p.FS.Create(name)) }
func (p plainFS) Open(name string) (vfs.File, error)   { return hidden(p.FS.Open(name)) }

func hidden(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &plainFile{f, f.(vfs.Sparse)}, nil
}

// changeDisk changes the limits of the node's disk until its next power cut.
func (n *node) changeDisk(change func(*simdisk.Limits)) {
	limits := n.disk.Limits()
	change(&limits)
	n.disk.SetLimits(limits)
}

func (n *node) setDiskRate(bytesPerSecond float64) {
	n.changeDisk(func(l *simdisk.Limits) { l.BytesPerSecond = bytesPerSecond })
}

func (n *node) setSyncTime(d time.Duration) {
	n.changeDisk(func(l *simdisk.Limits) { l.FlushTime = d })
}

// dropPageCaches makes the next reads of all nodes reach their disks.
func (r *run) dropPageCaches() {
	for _, n := range r.nodes {
		n.changeDisk(func(l *simdisk.Limits) { l.CacheBytes = 0 })
		n.changeDisk(func(l *simdisk.Limits) { l.CacheBytes = wire.PageCache })
	}
}

var directions = [simdisk.Kinds]work.Direction{simdisk.Read: work.Read, simdisk.Free: work.Freed}

func (r *run) noteDiskCall(c simdisk.Call) {
	r.waits.Waited(c.Kind.String())
	if c.Class == "" && r.waits.Role() == wire.Flusher {
		c.Class = wire.Commit
	}
	operations := int64(1)
	if c.Continued {
		operations = 0
	}
	r.diskCalls.Add(work.DiskCall{Class: c.Class, Direction: directions[c.Kind]}, operations, c.Bytes)
}

// classOf returns one of wire.Classes. The WAL takes the turns for its commits and its zeros itself.
func classOf(c work.Caller) string {
	switch {
	case strings.Contains(c.Name, "vfs.Zeros"):
		return wire.Zeros
	case slices.Contains(wire.Classes, c.Class):
		return c.Class
	}
	return wire.OtherClass
}

// diskParts splits a statistic of the disks by caller. It covers one class, or all classes if the class is empty.
func diskParts(statistic string, callers []work.Caller, class string) map[string]float64 {
	parts := map[string]float64{}
	for _, c := range callers {
		transfers := c.Direction != work.Freed
		switch {
		case class != "" && classOf(c) != class:
		case statistic == wire.DiskOperations:
			parts[c.Name] += float64(c.Operations)
		case statistic == wire.DiskBytes && transfers, statistic == wire.ReadBytes && c.Direction == work.Read:
			parts[c.Name] += float64(c.Bytes)
		case statistic == wire.LargestTransfer && transfers, statistic == wire.LargestFree && !transfers:
			parts[c.Name] = max(parts[c.Name], float64(c.Largest))
		}
	}
	return parts
}

// diskQuantities describes the I/O of a part of a workload.
func diskQuantities(done work.DiskWork) (list []quantity) {
	for _, statistic := range []string{wire.DiskOperations, wire.DiskBytes, wire.ReadBytes} {
		list = append(list, quantity{statistic: statistic, byStack: true,
			parts: func() map[string]float64 { return diskParts(statistic, done.Callers(), "") }})
	}
	return list
}

// classFigures describes the I/O of each class in a whole workload, so that the commits do not hide the other classes.
func classFigures(done work.DiskWork) (figures []wire.Figure) {
	callers := done.Callers()
	for _, class := range wire.Classes {
		operation := "class-" + strings.ReplaceAll(class, "_", "-")
		for _, s := range slices.Sorted(maps.Keys(wire.ClassThresholds)) {
			f := workFigure(operation, s, diskParts(s, callers, class), 1, wire.ClassThresholds[s])
			if s == wire.LargestTransfer || s == wire.LargestFree {
				f.Value = slices.Max(append(slices.Collect(maps.Values(f.Parts)), 0))
			}
			f.NeedsRoles = true
			figures = append(figures, f)
		}
	}
	return figures
}

// eachFile visits the files of the node. It takes no time.
func (n *node) eachFile(visit func(name string, f vfs.File)) {
	for line := range strings.Lines(n.mem.Tree()) {
		name, _, _ := strings.Cut(line, " ")
		f, err := n.mem.Open(name)
		must(err)
		visit(name, f)
		must(f.Close())
	}
}

// usedSpace returns the bytes that the files of the node occupy.
func (n *node) usedSpace() (used int) {
	n.eachFile(func(_ string, f vfs.File) {
		size, err := vfs.Space(f)
		must(err)
		used += int(size)
	})
	return used
}
