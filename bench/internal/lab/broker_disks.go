package lab

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/process"
)

// Disks holds the disks with limits that a lab has given its brokers. A disk is removed together with the directory
// that contains it, by workDir.Settle or Lab.Close. If the limits are zero, no disk is created. Disks is safe for
// concurrent use.
type Disks struct {
	limits limiteddisk.Limits
	keeper []string // the command that starts the keeper of a disk

	mu      sync.Mutex
	mounted []*brokerDisk
	use     map[string]float64 // the use of the removed disks since the last call of takeUse, as a repetition's values
}

type brokerDisk struct {
	*limiteddisk.Disk
	dir     string // as given to Mount, but absolute
	node    int
	counted limiteddisk.Counters // the use before these counters has been reported
}

// CheckDisk returns an ErrUsage error if this machine or this user cannot create the disks that o.Disk asks for.
func (o *Options) CheckDisk() error {
	if err := o.Disk.Check(); err != nil {
		return fmt.Errorf("%w: --disk %v: %w", process.ErrUsage, o.Disk, err)
	}
	return nil
}

// Mount mounts an empty disk at dir for the broker with the given number, which counts from 1.
func (d *Disks) Mount(dir string, node int) error {
	if d.limits.IsZero() {
		return nil
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	disk, err := limiteddisk.Create(d.keeper, dir, d.limits)
	if err != nil {
		return err
	}
	counters, err := disk.Counters()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mounted = append(d.mounted, &brokerDisk{disk, dir, node, counters})
	return err
}

// MountNodes mounts a disk at the directories node-1, node-2 and so on in dir, unless dir already has disks.
func (d *Disks) MountNodes(dir string, nodes int) error {
	if d.limits.IsZero() || len(d.below(dir)) > 0 {
		return nil
	}
	return process.Parallel(nodes, func(i int) error {
		return d.Mount(filepath.Join(dir, fmt.Sprint("node-", i+1)), i+1)
	})
}

// mountCluster mounts the disks of a cluster that `dyno up` will start with the given arguments. Every version of
// `dyno up` refuses a directory that is not empty and lacks a manifest, so mountCluster writes the manifest.
func (d *Disks) mountCluster(dir string, nodes int, up []string) error {
	if d.limits.IsZero() {
		return nil
	}
	if err := d.MountNodes(dir, nodes); err != nil {
		return err
	}
	manifest := fmt.Sprintf("cluster_id: dyno-lab\nnodes: %d\n", nodes)
	for _, option := range []string{"leases", "secure"} {
		if slices.Contains(up, "--"+option) {
			manifest += option + ": true\n"
		}
	}
	return os.WriteFile(filepath.Join(dir, "cluster.yaml"), []byte(manifest), 0o644)
}

// below returns the disks at or below dir.
func (d *Disks) below(dir string) []*brokerDisk {
	dir, _ = filepath.Abs(dir) // Mount has failed if this fails.
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(d.mounted), func(b *brokerDisk) bool {
		return !limiteddisk.IsBelow(b.dir, dir)
	})
}

// SetLimits changes the limits of the disks at or below dir while they are in use. See limiteddisk.Disk.SetLimits.
func (d *Disks) SetLimits(dir string, l limiteddisk.Limits) (err error) {
	for _, b := range d.below(dir) {
		err = errors.Join(err, b.SetLimits(l))
	}
	return err
}

// DropCache makes the next reads of the disks at or below dir come from their devices.
func (d *Disks) DropCache(dir string) error {
	disks := d.below(dir)
	return process.Parallel(len(disks), func(i int) error { return disks[i].DropCache() })
}

// DiskCounters holds the counters of the disks of one cluster, by the number of the broker.
type DiskCounters map[int]limiteddisk.Counters

// Counters reads the counters of the disks at or below dir.
func (d *Disks) Counters(dir string) DiskCounters {
	all := DiskCounters{}
	for _, b := range d.below(dir) {
		if c, err := b.Counters(); err == nil { // The disk may have been removed meanwhile.
			all[b.node] = c
		}
	}
	return all
}

// AddSince adds the use of each disk since an earlier reading to the values of a repetition, unless these are nil.
func (c DiskCounters) AddSince(earlier DiskCounters, values map[string]float64) {
	for node, now := range c {
		if then, ok := earlier[node]; ok && values != nil {
			conclusion.UseBetween(then, now).AddTo(values, node)
		}
	}
}

// CPU returns the CPU seconds that the keepers of the mounted disks have used.
func (d *Disks) CPU() (seconds float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range d.mounted {
		used, _ := process.ReadUsage(b.KeeperPID()) // A keeper that has exited makes its disk fail.
		seconds += used.Cpu
	}
	return seconds
}

// count adds the latest use of a disk to d.use. The caller must hold d.mu.
func (d *Disks) count(b *brokerDisk) {
	if now, err := b.Counters(); err == nil {
		if d.use == nil {
			d.use = map[string]float64{}
		}
		conclusion.UseBetween(b.counted, now).AddTo(d.use, b.node)
		b.counted = now
	}
}

// takeUse returns the use of all disks since the previous call, as the values of a repetition.
func (d *Disks) takeUse() map[string]float64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range d.mounted {
		d.count(b)
	}
	use := d.use
	d.use = nil
	return use
}

// remove removes the disks at or below dir.
func (d *Disks) remove(dir string) error {
	disks := d.below(dir)
	d.mu.Lock()
	for _, b := range disks {
		d.count(b)
	}
	d.mounted = slices.DeleteFunc(d.mounted, func(b *brokerDisk) bool { return slices.Contains(disks, b) })
	d.mu.Unlock()
	return process.Parallel(len(disks), func(i int) error { return disks[i].Close() })
}

// addDiskUse gives a repetition the use of the disks during the whole repetition, unless the repetition has stored
// their use during its measurement window.
func (b *CellEnv) addDiskUse(arm string) {
	switch use := b.Lab.Disks.takeUse(); {
	case b.Lab.Opt.Disk.IsZero() || len(conclusion.DiskUses(b.Rep.Values)) > 0:
	case len(use) == 0:
		b.Lab.CautionOnce(arm + " starts no broker with a disk, so --disk had no effect on it")
	default:
		maps.Copy(b.Rep.Values, use)
	}
}
