package loadgen

import (
	"context"
	"fmt"
	"time"

	"dyno/loadgen/internal/consume"
)

// javaReplicaLease is how long a Java consumer stays with a follower: the default of metadata.max.age.ms.
const javaReplicaLease = 5 * time.Minute

func (t *target) source() consume.Source {
	return consume.Source{Layout: t.layout, ClientOpts: t.fetchOpts}
}

// reader returns a reader of the run's topics.
func (t *target) reader() consume.Reader {
	r := consume.Reader{Source: t.source(), Stall: t.cfg.DrainTimeout}
	if t.cfg.System != nil {
		r.System = t.cfg.System.Read
	}
	return r
}

// consumerOptions returns the options of live consumers that start at the given offsets.
func (l *load) consumerOptions(from []int64) consume.Options {
	settings := &l.cfg.Client
	return consume.Options{Source: l.source(), From: from, Now: l.clk.now, Errors: &l.fetchErr,
		Rack: settings.Rack != "", FetchOpts: settings.fetchOpts(), ProcessingTime: settings.ProcessingTime,
		Gate: &l.gate}
}

// directConsumers returns the number of consumers without a group in all processes together, and whether they measure
// latency. If they only verify, each process has one.
func (l *load) directConsumers() (n int, measure bool) {
	if l.cfg.Groups == 0 && l.cfg.Consumers > 0 {
		return l.cfg.consumerCount(l.layout.Len()), true
	}
	return min(l.part.Of, l.layout.Len()), false
}

// startDirect starts this process's consumers without a group at the given offsets, if the run has such consumers.
func (l *load) startDirect(from []int64) (err error) {
	n, measure := l.directConsumers()
	if !measure && !l.cfg.VerifyLive {
		return nil
	}
	var assignments []consume.Assignment
	for _, id := range every(l.part.Index, l.part.Of, n) {
		assignments = append(assignments, consume.Assignment{Indexes: every(int(id), n, len(from))})
	}
	if measure {
		for i, meter := range l.addMeters(len(assignments)) {
			assignments[i].Meter = meter
		}
	}
	opts := consume.DirectOptions{Options: l.consumerOptions(from), Offsets: l.topics, Timeout: l.cfg.ConnectTimeout}
	if l.cfg.VerifyLive {
		opts.Verify = l.verifiedRun()
	}
	l.cons, err = consume.StartDirect(opts, assignments)
	return err
}

// groupIDs returns the ids of all groups of a run, topic by topic.
func groupIDs(cfg *Config, run uint64) (ids []string) {
	for topic := range cfg.topicCount() {
		for group := range cfg.Groups {
			ids = append(ids, fmt.Sprintf("%s-%08x-%d-%d", cfg.GroupPrefix, uint32(run), topic, group))
		}
	}
	return ids
}

// joinGroups starts this process's group members at the given offsets, and waits until they have joined.
func (l *load) joinGroups(ctx context.Context, from []int64) (err error) {
	cfg := l.cfg
	numbers := every(l.part.Index, l.part.Of, cfg.members())
	var members []consume.Member
	for i, meter := range l.addMeters(len(numbers)) {
		members = append(members, consume.Member{Group: int(numbers[i]) / cfg.Consumers, Meter: meter})
	}
	opts := consume.GroupOptions{Options: l.consumerOptions(from), IDs: groupIDs(cfg, l.run), Size: cfg.Consumers,
		ConsumerProtocol: cfg.Client.GroupProtocol == ConsumerProtocol, RebalanceEvery: cfg.RebalanceEvery,
		Witness: l.witness}
	opts.Timed = func() bool { return l.clk.now() >= l.timedFrom.Load() && !l.stopped.Load() }
	if l.groups, err = consume.StartGroups(opts, members); err != nil {
		return err
	}
	return l.groups.AwaitJoined(ctx, cfg.ConnectTimeout+time.Duration(len(members))*connectEach)
}
