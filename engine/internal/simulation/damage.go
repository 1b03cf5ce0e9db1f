package simulation

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"dyno/internal/sleep"
	"dyno/wal"
	"dyno/wal/vfs"
)

// damager damages the disks of running and stopped nodes, within the limits of the repair guarantee:
//
//   - One node, chosen by the seed, suffers any damage: flipped bits, zeroed sectors, truncated and deleted files.
//   - Every other node suffers damage to single batches that three replicas hold. No batch is damaged on two of these
//     nodes, so one replica always has a good copy.
//   - Each node keeps its hard state and knows which entries it holds. Damage to the WAL is first tried on a copy of
//     the disk, and is skipped if the WAL would lose either.
type damager struct {
	*run
	rng     *rand.Rand
	unlucky *node
	victims map[position]*node // the node on which a batch may be damaged, by the batch's first offset
}

// injectDamage damages disks until ctx is done.
func (r *run) injectDamage(ctx context.Context) {
	v := &damager{run: r, rng: r.newRand(11), victims: map[position]*node{}}
	v.unlucky = r.c.founders[v.rng.IntN(len(r.c.founders))]
	meanPause := time.Duration(100+v.rng.IntN(1500)) * time.Millisecond
	for {
		sleep.For(ctx, time.Duration(v.rng.Int64N(int64(2*meanPause))))
		if ctx.Err() != nil {
			return
		}
		if v.rng.IntN(3) == 0 {
			v.damageAnything()
		} else if p, value, ok := v.facts.anyAcked(v.rng); ok {
			v.damageBatch(p, value)
		}
	}
}

func (n *node) currentDisk() *vfs.Mem {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.disk
}

// filesOf lists the files of a disk whose names have one of the suffixes.
func filesOf(disk *vfs.Mem, suffixes ...string) (names []string) {
	for line := range strings.Lines(disk.Tree()) {
		name, _, _ := strings.Cut(line, " ")
		if slices.Contains(suffixes, path.Ext(name)) || slices.Contains(suffixes, path.Base(name)) {
			names = append(names, name)
		}
	}
	return names
}

func contentOf(disk vfs.FS, name string) []byte {
	f, err := disk.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	size, _ := f.Size()
	b := make([]byte, size)
	_, _ = f.ReadAt(b, 0)
	return b
}

// edit returns a change of a file, which becomes durable at once.
func edit(name string, change func(vfs.File) error) func(vfs.FS) error {
	return func(disk vfs.FS) error {
		f, err := disk.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(change(f), f.Datasync(), f.Close())
	}
}

func syncFile(disk vfs.FS, name string) error {
	return edit(name, func(vfs.File) error { return nil })(disk)
}

func overwrite(name string, at int, b []byte) func(vfs.FS) error {
	return edit(name, func(f vfs.File) error { _, err := f.WriteAt(b, int64(at)); return err })
}

// damageAnything damages a random file of the unlucky node.
func (v *damager) damageAnything() {
	disk := v.unlucky.currentDisk()
	names := filesOf(disk, []string{".wal", ".shared", ".packed", ".log", ".idx", "image.json"}[v.rng.IntN(6)])
	if len(names) == 0 {
		return
	}
	name := names[v.rng.IntN(len(names))]
	b := contentOf(disk, name)
	if len(b) == 0 {
		return
	}
	switch at := v.rng.IntN(len(b)); v.rng.IntN(8) {
	case 0:
		v.apply(v.unlucky, "deleted file", name, func(disk vfs.FS) error {
			return errors.Join(disk.Remove(name), disk.SyncDir(path.Dir(name)))
		})
	case 1:
		v.apply(v.unlucky, "truncated file", name, edit(name, func(f vfs.File) error { return f.Truncate(int64(at)) }))
	case 2, 3, 4:
		at -= at % 512
		v.apply(v.unlucky, "zeroed sector", name, overwrite(name, at, make([]byte, min(512, len(b)-at))))
	default:
		v.apply(v.unlucky, "flipped bit", name, overwrite(name, at, []byte{b[at] ^ 1<<v.rng.IntN(8)}))
	}
}

// damageBatch damages every copy that one node has of the batch with an acknowledged record. It returns that node, or
// nil if it has damaged nothing.
func (v *damager) damageBatch(p position, value string) (damaged *node) {
	holders := v.holders(p)
	if len(holders) < 3 {
		return nil
	}
	n := holders[v.rng.IntN(len(holders))]
	disk := n.currentDisk()
	for _, name := range filesOf(disk, ".wal", ".shared", ".packed", ".log") {
		b := contentOf(disk, name)
		start, end, base := findBatch(b, bytes.Index(b, []byte(value)), p.offset)
		batch := position{p.part, base}
		otherVictim := v.victims[batch] != nil && v.victims[batch] != n
		if end == 0 || n != v.unlucky && otherVictim {
			continue
		}
		if n != v.unlucky {
			v.victims[batch] = n
		}
		const recordHeader = 48
		at := start + v.rng.IntN(end-start)
		what, damage := "flipped batch", overwrite(name, at, []byte{b[at] ^ 1<<v.rng.IntN(8)})
		if path.Ext(name) == ".wal" && v.rng.IntN(2) == 0 {
			what = "zeroed entry"
			damage = overwrite(name, start-recordHeader, make([]byte, recordHeader+end-start))
		}
		if v.apply(n, what, name, damage) {
			damaged = n
		}
	}
	return damaged
}

// findBatch returns the byte range and the first offset of the batch that holds a record, given the position of the
// record's value and the record's offset. It returns zeros if there is no such batch.
func findBatch(b []byte, at int, offset int64) (start, end int, base int64) {
	for start = at - 61; start >= 0; start-- {
		base = int64(binary.BigEndian.Uint64(b[start:]))
		end = start + 12 + int(binary.BigEndian.Uint32(b[start+8:]))
		last := base + int64(binary.BigEndian.Uint32(b[start+23:]))
		// Without the record count, the bytes of a small producer id could pass for the start of a batch.
		isHeader := b[start+16] == 2 && int64(binary.BigEndian.Uint32(b[start+57:])) == last-base+1
		holdsOffset := 0 <= base && base <= offset && offset <= last
		holdsValue := at < end && end <= len(b)
		if isHeader && holdsOffset && holdsValue {
			return start, end, base
		}
	}
	return 0, 0, 0
}

// holders returns the running nodes that have a committed record, unless the record's partition is being moved.
func (v *damager) holders(p position) (list []*node) {
	for _, n := range v.c.nodes {
		if running := n.running(); running != nil {
			for _, r := range running.Status().Replicas {
				if r.Topic == p.topic && int32(r.Partition) == p.partition && int64(r.HighWatermark) > p.offset {
					list = append(list, n)
				}
			}
			for _, l := range running.ClusterStatus().Partitions {
				if l.Topic == p.topic && int32(l.Partition) == p.partition && len(l.Adding)+len(l.Removing) > 0 {
					return nil
				}
			}
		}
	}
	return list
}

// apply damages a node's disk, unless the node's WAL would lose its hard state or its knowledge of its entries.
func (v *damager) apply(n *node, what, name string, damage func(vfs.FS) error) (applied bool) {
	disk := n.currentDisk()
	if dir := path.Dir(name); path.Base(dir) == "wal" {
		if syncFile(disk, name) != nil {
			return false
		}
		intact := disk.Crash(0)
		intact.SetRoom(diskBytes) // opening a WAL needs space
		damaged := intact.Crash(0)
		if damage(damaged) != nil {
			return false
		}
		before, _ := describeWAL(intact, dir)
		after, salvaged := describeWAL(damaged, dir)
		// Damage to a segment that goes unnoticed lies where the node is about to write.
		if after != before || !salvaged && path.Ext(name) == ".wal" {
			return false
		}
	}
	if damage(disk) != nil {
		return false
	}
	v.t.note("node %d: %s", n.id, name)
	v.facts.fault(what)
	return true
}

// describeWAL lists the entries and the hard state of each stream, and reports whether the WAL had to be salvaged.
func describeWAL(disk vfs.FS, dir string) (streams string, salvaged bool) {
	log, err := wal.Open(wal.Options{FS: disk, Dir: dir, SegmentBytes: segmentBytes, Salvage: true, SpareSegments: 1,
		Notice: func(n wal.Notice) { salvaged = salvaged || n.Kind == "salvaged" }})
	if err != nil {
		return err.Error(), false
	}
	defer func() { _ = log.Close() }() // the disk is a copy
	for _, id := range slices.Sorted(slices.Values(log.Streams())) {
		info, _ := log.Info(id)
		streams += fmt.Sprintln(id, info)
	}
	return streams, salvaged
}

// verifyRepaired waits until every node has completed two passes of its scrub and knows of no damage. No replica may
// then have damage on its disk. Nothing that this function requests before its last step starts a repair.
func (r *run) verifyRepaired(ctx context.Context) error {
	passes := map[int]int64{}
	for _, n := range r.c.nodes { // all nodes scrub at the same time
		if running := n.running(); running != nil {
			passes[n.id] = running.Status().ScrubPasses
		}
	}
	for _, n := range r.c.nodes {
		if n.isOut() {
			continue
		}
		err := eventually(ctx, func() error {
			running := n.running()
			if running == nil {
				return errors.New("the node does not run")
			}
			s := running.Status() // not the metrics, whose measurements of the process differ in each run
			if _, ok := passes[n.id]; !ok {
				passes[n.id] = s.ScrubPasses
			}
			if done := s.ScrubPasses - passes[n.id]; len(s.Damage) > 0 || done < 2 {
				sleep.For(ctx, time.Second)
				return fmt.Errorf("after %d passes of the scrub, this damage is left: %+v", done, s.Damage)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("node %d was not repaired: %w", n.id, err)
		}
	}
	for _, n := range r.c.nodes {
		if running := n.running(); running != nil {
			if err := r.t.check(levelKept, r.checkStoredLevel(n)); err != nil {
				return err
			}
			for _, p := range running.Status().Replicas {
				text, _ := r.request(ctx, http.MethodGet, n.id,
					fmt.Sprintf("/checksum?topic=%s&partition=%d&damage=1", p.Topic, p.Partition))
				if bytes.Contains(text, []byte(`"damage"`)) {
					return fmt.Errorf("the scrub of node %d has missed damage: %s", n.id, text)
				}
			}
		}
	}
	return nil
}

// checkStoredLevel checks the cluster level in a node's metadata snapshot. The status does not show a level that a
// snapshot has lost, because a new cluster raises its level again.
func (r *run) checkStoredLevel(n *node) error {
	disk := n.currentDisk()
	var stored struct{ Image struct{ V int64 } }
	for _, name := range filesOf(disk, "image.json") {
		if json.Unmarshal(contentOf(disk, name), &stored) == nil && stored.Image.V >= r.level.Load() {
			return nil
		}
	}
	return fmt.Errorf("node %d has stored cluster level %d, want at least %d", n.id, stored.Image.V, r.level.Load())
}
