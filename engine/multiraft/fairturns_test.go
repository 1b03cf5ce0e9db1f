package multiraft

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
	"dyno/wal"
)

// orderLog remembers the data of the submitted entries.
type orderLog struct {
	*MemoryLog
	mu   sync.Mutex
	data []string
}

func (l *orderLog) Submit(a *wal.Append) error {
	l.mu.Lock()
	for _, r := range a.Records {
		if r.Kind == wal.KindEntry {
			l.data = append(l.data, string(r.Data))
		}
	}
	l.mu.Unlock()
	return l.MemoryLog.Submit(a)
}

// The heavy group could fill each of the next 25 passes alone.
func TestLightGroupOvertakesAHeavyGroup(t *testing.T) {
	log := &orderLog{MemoryLog: NewMemoryLog()}
	m := single(t, log, func(c *Config) { c.DrainBytesMax, c.Workers = 150, 1 })
	heavy, light := open(t, m, 1, replicatest.NewMachine()), open(t, m, 2, replicatest.NewMachine())
	for _, g := range []*Group{heavy, light} {
		want(t, propose(t, g, "first", replica.WaitCommit), nil)
	}
	let := hold(t, heavy)
	var last *replicatest.Waiter
	for range 50 {
		last = propose(t, heavy, strings.Repeat("x", 100), replica.WaitCommit)
	}
	small := propose(t, light, "light", replica.WaitCommit)
	let()
	want(t, last, nil)
	want(t, small, nil)
	log.mu.Lock()
	defer log.mu.Unlock()
	if at := slices.Index(log.data, "light"); at < 0 || at > 15 {
		t.Errorf("the light group's entry is number %d of %d", at, len(log.data))
	}
}
