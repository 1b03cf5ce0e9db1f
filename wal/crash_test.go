package wal_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"dyno/wal"
	"dyno/wal/vfs"
)

var (
	crashSeeds = flag.Int("wal.seeds", 250, "how many seeds TestPowerCut runs")
	crashSeed  = flag.Uint64("wal.seed", 0, "run this seed of TestPowerCut only")
)

// powerCutter cuts the power of an in-memory disk just before its n-th call, or kills the process that uses the disk. A
// kill loses no written data until a later power cut.
type powerCutter struct {
	m    *vfs.Mem
	at   int64
	seed uint64
	kill bool

	mu   sync.Mutex
	left *vfs.Mem // guarded by mu; the disk after the cut
}

func (c *powerCutter) plan(call vfs.Call) vfs.Fault {
	if call.All >= c.at && c.kill {
		switch call.Op {
		case vfs.OpRead, vfs.OpOpen, vfs.OpStat, vfs.OpList, vfs.OpLock:
			return vfs.Fault{} // the disk is frozen and fails the call itself
		}
		return vfs.Fault{Err: vfs.ErrPowerCut}
	}
	if call.All >= c.at {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.left == nil {
			c.left = c.m.PowerCut(c.seed)
		}
	}
	return vfs.Fault{}
}

func (c *powerCutter) remains() *vfs.Mem {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.kill {
		return c.m
	}
	if c.left == nil {
		c.left = c.m.PowerCut(c.seed)
	}
	return c.left
}

// survived finds the prefix of the history that matches the recovered log. The prefix must include the last
// acknowledged record.
func survived(l *wal.Log, d *load) (model, error) {
	got, err := modelOf(l)
	if err != nil {
		return nil, err
	}
	t := d.base.clone()
	for _, r := range d.history[:d.acked] {
		t.apply(r)
	}
	why := t.diff(got)
	for n := d.acked; why != "" && n < len(d.history); n++ {
		t.apply(d.history[n])
		if t.diff(got) == "" {
			why = ""
		}
	}
	if why != "" {
		return nil, fmt.Errorf("%d of %d records are acknowledged, but the log matches no state after that: "+
			"(acknowledged and found) %s", d.acked, len(d.history), why)
	}
	return got, nil
}

// crashCycles opens, loads and stops one log several times, usually with a power cut and sometimes with Close. Each
// cycle begins with recovery. It returns the first failure.
func crashCycles(seed uint64) error {
	rng := rand.New(rand.NewPCG(seed, 0))
	m := vfs.NewMem(seed)
	t := model{}
	var before *load
	for cycle := range 4 {
		c := &powerCutter{m: m, at: 1 + int64(rng.IntN(400)), seed: rng.Uint64()}
		clean := rng.IntN(5) == 0
		c.kill = rng.IntN(4) == 0
		if clean {
			c.at = 1 << 40
		}
		o := small(vfs.NewFaulty(m, c.plan), "/data/wal")
		o = wal.ConfirmAfter(o, []time.Duration{1, time.Hour}[rng.IntN(2)])
		o.Buffered = rng.IntN(2) == 0
		o.Space = wal.Space(rng.IntN(3))
		if rng.IntN(2) == 0 {
			o = onSmallSectors(o)
		}
		l, err := wal.Open(o)
		if err == nil && before != nil {
			if t, err = survived(l, before); err != nil {
				l.Close()
				return fmt.Errorf("life %d: %w", cycle, err)
			}
		}
		if err != nil {
			if errors.Is(err, vfs.ErrPowerCut) { // cut during recovery; acknowledged records must still survive
				m = c.remains()
				continue
			}
			return fmt.Errorf("life %d: %w", cycle, err)
		}
		d := newLoad(l, t, rng)
		err = d.run(20 + rng.IntN(150))
		if err != nil && !errors.Is(err, vfs.ErrPowerCut) && !errors.Is(err, wal.ErrFailed) {
			l.Close()
			return fmt.Errorf("life %d: %w", cycle, err)
		}
		if !clean && !c.kill {
			m = c.remains()
		}
		if cerr := l.Close(); clean && cerr != nil {
			return fmt.Errorf("cycle %d: close: %w", cycle, cerr)
		}
		before = d
		if clean {
			d.acked = len(d.history)
		}
		if err := checkBitFlip(m, d, rng); err != nil {
			return fmt.Errorf("cycle %d, after a bit flip: %w", cycle, err)
		}
	}
	return nil
}

// checkBitFlip flips one bit below the log's durable watermark, on a copy of the disk. The log must either detect the
// corruption or still hold all records.
func checkBitFlip(m *vfs.Mem, d *load, rng *rand.Rand) error {
	m = m.Crash(0)
	name, pos, ok := wal.DurableByte(m, "/data/wal", rng.Uint64())
	if !ok {
		return nil
	}
	flip(m, name, pos, byte(1)<<rng.IntN(8))
	l, err := wal.Open(small(m, "/data/wal"))
	if err != nil {
		if _, ok := errors.AsType[*wal.DamageError](err); !ok {
			return fmt.Errorf("open returned %w, which does not locate the corruption", err)
		}
		return nil
	}
	defer l.Close()
	if _, err := survived(l, d); err != nil {
		return fmt.Errorf("%s at %d: %w", name, pos, err)
	}
	return nil
}

func flip(fs vfs.FS, name string, pos int64, mask byte) {
	f, err := fs.Open(name)
	if err != nil {
		panic(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], pos); err != nil {
		panic(err)
	}
	b[0] ^= mask
	if _, err := f.WriteAt(b[:], pos); err != nil {
		panic(err)
	}
	if err := f.Datasync(); err != nil {
		panic(err)
	}
}

// TestPowerCut cuts the power before random disk calls, over several cycles of one log. All acknowledged records must
// survive in order, and no record may appear that was not submitted.
func TestPowerCut(t *testing.T) {
	if *crashSeed != 0 {
		must(t, crashCycles(*crashSeed))
		return
	}
	for seed := range uint64(*crashSeeds) {
		if err := crashCycles(seed + 1); err != nil {
			t.Fatalf("seed %d: %v", seed+1, err)
		}
	}
}
