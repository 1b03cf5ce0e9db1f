package main

import (
	"errors"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/engine"
)

// situation is a workload that begins with a cluster and a topic, both like those of a generated workload.
type situation struct {
	play     func(*mixedLoad)
	setUp    func(n *node, id int) // may be nil
	mix      wire.Mix
	distance time.Duration // between the nodes
}

func littleMemory(n *node, _ int) { n.cfg.Limits.MemoryBytes, n.cfg.WAL = 64<<20, tightWAL }

// situations has an entry for each of wire.Situations. backup.go and aged.go add entries that old commits lack.
var situations = map[string]situation{
	"replace-node":  {play: (*mixedLoad).replaceNode},
	"lost-disk":     {play: (*mixedLoad).loseDisk},
	"lost-majority": {play: (*mixedLoad).loseMajority},
	"damaged-files": {play: (*mixedLoad).damageFiles, setUp: func(n *node, _ int) { n.cfg.Scrub.Every = scrubEvery }},
	"frozen-leader": {play: (*mixedLoad).freezeLeader},
	"full-disk":     {play: (*mixedLoad).fillDisks},
	"overload":      {play: (*mixedLoad).overload, setUp: littleMemory},
	"throttled":     {play: (*mixedLoad).throttle},
	"distant-sites": {play: (*mixedLoad).crossSites, distance: 10 * ms, setUp: func(n *node, id int) {
		n.cfg.Rack = rack(id) + "/1"
		n.cfg.Timeouts = engine.TimeoutsWAN
		n.cfg.WAL = tightWAL
	}},
	"grpc": {play: (*mixedLoad).loadAndCatchUp, setUp: func(n *node, _ int) {
		n.cfg.PeerTransport = engine.TransportGRPC
	}},
	"topic-configs":  {play: (*mixedLoad).varyTopics, setUp: func(n *node, _ int) { n.cfg.WAL = tightWAL }},
	"client-configs": {play: (*mixedLoad).varyClients, setUp: func(n *node, _ int) { n.cfg.WAL = roomyWAL }},
	"background":     {play: (*mixedLoad).competeForDisks, setUp: func(n *node, _ int) { n.cfg.WAL = tightWAL }},
	"group-changes":  {play: (*mixedLoad).changeGroups},
	"uncommon-clients": {play: (*mixedLoad).serveUncommonClients, setUp: func(n *node, _ int) {
		// The size of a segment limits the size of a compacted piece.
		n.cfg.WAL = engine.WALConfig{SegmentBytes: 4 << 20, BudgetBytes: 16 << 20, TailBytes: 256 << 10}
	}},
	"leases":        {play: (*mixedLoad).readWithLeases, mix: wire.Mix{leases}},
	"stalled-peers": {play: (*mixedLoad).stallPeers, setUp: littleMemory},
	"encrypted": {play: (*mixedLoad).transferInBulk, mix: wire.Mix{wire.TLS},
		setUp: func(n *node, _ int) { n.cfg.WAL = tightWAL }},
	"long-pipes": {play: (*mixedLoad).fillLongPipes, setUp: func(n *node, _ int) { n.cfg.WAL = roomyWAL }},
	"monitoring": {play: (*mixedLoad).monitor},
	"small-backlog": {play: (*mixedLoad).catchUpInSmallBatches, setUp: func(n *node, _ int) {
		n.cfg.WAL, n.cfg.WAL.TailBytes = roomyWAL, 256<<10
	}},
	"shared-cache": {play: (*mixedLoad).shareCache, mix: wire.Mix{wire.Racks}, setUp: func(n *node, _ int) {
		n.cfg.WAL, n.cfg.WAL.TailBytes = roomyWAL, 4<<20
	}},
}

func (r *run) playSituation(name string) {
	s, ok := situations[name]
	if !ok {
		must(errors.New("the commit lacks this feature"))
	}
	r.mix, r.setUp = append(wire.Mix{}, s.mix...), s.setUp
	r.separateSites(s.distance)
	r.startCluster(tinyWAL)
	l := r.newMixedLoad()
	r.warm = time.Now()
	s.play(l)
	r.report("end", wire.Steady, 1, r.held(true)...)
}

// stage measures the duration and the work of one step of a situation. The work is that of a window, which should be
// longer than the step, so that all seeds idle for about the same time. The duration may vary by a tenth of the window.
func (r *run) stage(name string, window time.Duration, do func() error) {
	r.stageWithSlack(name, window, window/10, do)
}

func (r *run) stageWithSlack(name string, window, slack time.Duration, do func() error) {
	r.beginStep("the stage " + name)
	r.count(name, wire.Irregular, func() int {
		end := time.Now().Add(window)
		r.timed(name, slack, do)
		time.Sleep(time.Until(end))
		return 1
	})
}

// beginStep ends the warm-up, unless it has ended.
func (r *run) beginStep(step string) {
	r.step = step
	if r.warm.IsZero() || r.warm.After(time.Now()) {
		r.warm = time.Now()
	}
}

// awaitSpace returns when a node occupies at most the given bytes. It gives up after a while, because a commit may
// change what a node keeps.
func (n *node) awaitSpace(bytes int) error {
	for end := time.Now().Add(20 * time.Second); n.usedSpace() > bytes && time.Now().Before(end); {
		time.Sleep(250 * ms)
	}
	return nil
}

// idle counts the work of a period without clients.
func (r *run) idle(name string, d time.Duration) {
	r.count(name, wire.Irregular, func() int {
		time.Sleep(d)
		return 1
	})
}

// await polls until the condition holds.
func await(condition func() bool) {
	for !condition() {
		time.Sleep(100 * ms)
	}
}
