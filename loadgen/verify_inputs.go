package loadgen

import (
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/verify"
)

// verifiedRun describes the current round of the load to its auditors. The producers must have been created.
func (l *load) verifiedRun() *verify.Run {
	cfg := l.cfg
	run := &verify.Run{ID: l.run, Layout: l.layout, Producers: audited{l, l.roster()}, Board: &l.found,
		Live: cfg.VerifyLive, Idempotent: cfg.Acks == AcksAll, Keyed: cfg.Workload.keyed(),
		Timestamps: cfg.System == nil, Faults: len(cfg.Faults), Blame: l.blame}
	for topic, facts := range l.facts {
		run.Topics = append(run.Topics,
			verify.Topic{Made: facts.Made, MayCompact: facts.MayCompact, LastValues: l.lastValuesOf(topic)})
	}
	return run
}

// blame implements verify.Run.Blame.
func (l *load) blame(at int64) (fault int, known bool) {
	if l.timedFrom.Load() == never { // The times of the faults arrive with the window.
		return 0, false
	}
	return l.faultTimes.Load().Blame(at), true
}

// audited implements verify.Producers for a load.
type audited struct {
	load   *load
	roster roster
}

func (a audited) Writers(topic int) int      { return a.roster.writers(topic) }
func (a audited) Seat(producer int) int      { return a.roster.seat(producer) }
func (a audited) Writer(topic, seat int) int { return a.roster.writer(topic, seat) }

func (a audited) Key(topic, number int) (key string, partition int32) {
	var name [verify.KeyBytes]byte
	putKey(name[:], int32(number))
	return string(name[:]), a.load.partitionOfKey(topic, number)
}

// Ledger returns the outcomes of the records that a producer wrote to a partition. It may be called only after all
// producers have stopped and their ledgers have been relayed.
func (a audited) Ledger(producer int, index int32) *proof.Partition {
	l := a.load
	if l.part.has(producer) {
		p := l.producers[producer/l.part.Of]
		return &p.ledger.Parts[index-p.first]
	}
	if ledger := l.ledgers.all[ledgerKey{producer, index}]; ledger != nil {
		return ledger
	}
	return &proof.Partition{}
}

// recordNsMin is less than the time that any producer needs for a record.
const recordNsMin = 50

// Sent returns an upper bound on the number of records that a producer has sent so far.
func (a audited) Sent(producer int) uint64 {
	l := a.load
	if l.part.has(producer) {
		return uint64(l.producers[producer/l.part.Of].sent.Load())
	}
	return uint64(l.clk.now() / recordNsMin)
}
