package scenario

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/engine/ids"
	"dyno/engine/multiraft"

	"github.com/puzpuzpuz/xsync/v4"
)

// This file benchmarks five implementations of the map in which each request looks up its partition's replica. The
// workload is reads with rare writes, and each measurement runs in a separate process.

const (
	WorkLookup      = "lookup"
	LookupTopics    = 128
	LookupParts     = 8
	lookupShards    = 64                    // the same number of shards as the broker's map
	LookupEvery     = 10 * time.Millisecond // interval between writes; each adds and removes a replica
	LookupRun       = time.Second
	LookupRunQuick  = 100 * time.Millisecond
	lookupsPerCheck = 1024 // lookups between two checks of the stop flag
)

// LookupMaps lists the implementations. The last one is the map that the broker uses.
var LookupMaps = []struct {
	Name string
	make func() replicaMap
}{
	{"rwmutex", func() replicaMap { return &lockedMap{m: map[replicaKey]*replicaValue{}} }},
	{"rwmutex-shards", newShardedMap},
	{"sync-map", func() replicaMap { return &syncMap{} }},
	{"xsync", func() replicaMap { return xsyncMap{xsync.NewMap[replicaKey, *replicaValue]()} }},
	{"copied-shards", func() replicaMap { return directoryMap{multiraft.NewDirectory[replicaValue]()} }},
}

var LookupGoroutines = []int{1, 2, 4, 8}

// LookupSpec holds the parameters of a WorkLookup job.
type LookupSpec struct {
	Map        string        `json:"map"`
	Goroutines int           `json:"goroutines"`
	Run        time.Duration `json:"run_ns"`
	Seed       uint64        `json:"seed"`
}

// lookupResult is the result of a WorkLookup job.
type lookupResult struct {
	Lookups int64   `json:"lookups"`
	Writes  int64   `json:"writes"`
	Ns      float64 `json:"ns"` // CPU nanoseconds per lookup
}

// Lookup measures the lookup speed of one map implementation in a fresh process.
func Lookup(ctx context.Context, b *lab.CellEnv, spec LookupSpec) error {
	b.Lab.Progress.Say(b.Name, "measure", "")
	res, err := process.RunJob[lookupResult](ctx,
		process.Job{Name: "the measuring process", Argv: b.Lab.Child, Work: WorkLookup, Spec: spec})
	if err != nil {
		return err
	}
	// Record the actual write rate: if readers occupy all cores, the writer runs less often than its ticker fires.
	b.Rep.Values["lookup"], b.Rep.Values["lookup_writes"] = res.Ns, float64(res.Writes)/spec.Run.Seconds()
	return nil
}

type replicaKey struct {
	topic ids.TopicID
	part  ids.Partition
}

type replicaValue struct{ no int }

type replicaMap interface {
	get(k replicaKey) *replicaValue
	put(k replicaKey, v *replicaValue)
	remove(k replicaKey)
}

// RunLookups runs the WorkLookup job in a child process.
func RunLookups(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec LookupSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("decode the lookup request: %w", err)
	}
	for _, m := range LookupMaps {
		if m.Name == spec.Map {
			if err := s.Await(ctx); err != nil {
				return nil, err
			}
			return spec.measure(m.make())
		}
	}
	return nil, fmt.Errorf("lookup benchmark: unknown map implementation %q", spec.Map)
}

// measure starts spec.Goroutines goroutines that look up keys in random order, while one more goroutine writes to the
// map. It returns cell.ErrVerify if a lookup finds no value or the wrong value.
func (spec *LookupSpec) measure(m replicaMap) (*lookupResult, error) {
	keys := make([]replicaKey, LookupTopics*LookupParts)
	for i := range keys {
		binary.BigEndian.PutUint64(keys[i].topic[:], rand.New(rand.NewPCG(spec.Seed, uint64(i/LookupParts))).Uint64())
		keys[i].topic[15], keys[i].part = byte(i/LookupParts), ids.Partition(i%LookupParts)
		m.put(keys[i], &replicaValue{no: i})
	}
	var stop atomic.Bool
	var lookups, wrong atomic.Int64
	var readers, writer sync.WaitGroup
	begun := time.Now()
	for n := range spec.Goroutines {
		readers.Go(func() {
			done, bad := lookupLoop(m, keys, rand.New(rand.NewPCG(spec.Seed, uint64(n))), &stop)
			lookups.Add(done)
			wrong.Add(bad)
		})
	}
	writes := int64(0)
	writer.Go(func() {
		extra := replicaKey{topic: ids.TopicID{0xff}}
		tick := time.NewTicker(LookupEvery)
		defer tick.Stop()
		for range tick.C {
			if stop.Load() {
				return
			}
			m.put(extra, &replicaValue{no: -1})
			m.remove(extra)
			writes++
		}
	})
	timer := time.AfterFunc(spec.Run, func() { stop.Store(true) })
	readers.Wait()
	took := time.Since(begun)
	timer.Stop()
	writer.Wait()
	res := &lookupResult{Lookups: lookups.Load(), Writes: writes}
	if wrong.Load() > 0 || res.Lookups == 0 {
		return nil, fmt.Errorf("%w: %d of %d lookups in %s returned the wrong value", cell.ErrVerify, wrong.Load(),
			res.Lookups, spec.Map)
	}
	cores := float64(min(spec.Goroutines, runtime.GOMAXPROCS(0)))
	res.Ns = cores * float64(took) / float64(res.Lookups)
	return res, nil
}

// lookupLoop looks up keys until the stop flag is set. It returns the number of lookups and the number of wrong
// results.
func lookupLoop(m replicaMap, keys []replicaKey, r *rand.Rand, stop *atomic.Bool) (done, bad int64) {
	order := r.Perm(len(keys))
	for at := 0; !stop.Load(); done += lookupsPerCheck {
		for range lookupsPerCheck {
			i := order[at]
			at++
			if at == len(order) {
				at = 0
			}
			if v := m.get(keys[i]); v == nil || v.no != i {
				bad++
			}
		}
	}
	return done, bad
}

// lockedMap is a map under one RWMutex.
type lockedMap struct {
	mu sync.RWMutex
	m  map[replicaKey]*replicaValue // guarded by mu
}

func (l *lockedMap) get(k replicaKey) *replicaValue {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.m[k]
}

func (l *lockedMap) put(k replicaKey, v *replicaValue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.m[k] = v
}

func (l *lockedMap) remove(k replicaKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.m, k)
}

// shardedMap consists of lockedMap shards, padded so that they do not share cache lines.
type shardedMap struct {
	seed  maphash.Seed
	parts [lookupShards]struct {
		lockedMap
		_ [64]byte
	}
}

func newShardedMap() replicaMap {
	s := &shardedMap{seed: maphash.MakeSeed()}
	for i := range s.parts {
		s.parts[i].m = map[replicaKey]*replicaValue{}
	}
	return s
}

func (s *shardedMap) of(k replicaKey) *lockedMap {
	return &s.parts[maphash.Comparable(s.seed, k)%lookupShards].lockedMap
}

func (s *shardedMap) get(k replicaKey) *replicaValue    { return s.of(k).get(k) }
func (s *shardedMap) put(k replicaKey, v *replicaValue) { s.of(k).put(k, v) }
func (s *shardedMap) remove(k replicaKey)               { s.of(k).remove(k) }

type syncMap struct{ m sync.Map }

func (s *syncMap) get(k replicaKey) *replicaValue {
	v, ok := s.m.Load(k)
	if !ok {
		return nil
	}
	return v.(*replicaValue)
}

func (s *syncMap) put(k replicaKey, v *replicaValue) { s.m.Store(k, v) }
func (s *syncMap) remove(k replicaKey)               { s.m.Delete(k) }

type xsyncMap struct {
	m *xsync.Map[replicaKey, *replicaValue]
}

func (x xsyncMap) get(k replicaKey) *replicaValue {
	v, _ := x.m.Load(k)
	return v
}

func (x xsyncMap) put(k replicaKey, v *replicaValue) { x.m.Store(k, v) }
func (x xsyncMap) remove(k replicaKey)               { x.m.Delete(k) }

// directoryMap adapts multiraft.Directory, the map that the broker uses.
type directoryMap struct {
	d *multiraft.Directory[replicaValue]
}

func (d directoryMap) get(k replicaKey) *replicaValue { return d.d.ByID(k.topic, k.part) }

func (d directoryMap) put(k replicaKey, v *replicaValue) {
	d.d.Put(k.topic, string(k.topic[:]), k.part, v)
}

func (d directoryMap) remove(k replicaKey) { d.d.Remove(k.topic, k.part) }
