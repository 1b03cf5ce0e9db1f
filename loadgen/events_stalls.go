package loadgen

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/replicas"
	"dyno/loadgen/internal/timeline"
)

// Event is a stall, an error, a leader change or another incident that the clients noticed; see Config.Events.
type Event = timeline.Event

const (
	// watchedPerSecond limits how many partitions' metadata a run requests per second. A run with faults requests
	// watchedWithFaults, and polls at most every watchEveryMin.
	watchedPerSecond, watchedWithFaults = 2000, 10_000
	watchEveryMin                       = 200 * time.Millisecond
)

// watchEvery returns the time between two polls of the metadata.
func (s *session) watchEvery() time.Duration {
	if len(s.cfg.Faults) > 0 {
		return max(watchEveryMin, time.Duration(s.layout.Len())*time.Second/watchedWithFaults)
	}
	return collectEvery * time.Duration(1+s.layout.Len()/watchedPerSecond)
}

// events combines the events of all processes, and adds the changes in the cluster's metadata. The methods add and note
// of a nil *events do nothing.
type events struct {
	clk    *clock
	layout *client.Layout
	log    *timeline.Log

	replicas *replicas.Tracker
	refusal  error // why the last answer has not described the topics; the goroutine of watch owns it

	// The collector goroutine owns these fields.
	dropped int64
	errors  map[int32]int64 // by broker

	mu        sync.Mutex
	leaders   []leadership     // guarded by mu; by partition index
	addresses map[int32]string // guarded by mu; of every broker seen so far
}

// leadership holds a partition's leader and its latest changes.
type leadership struct {
	leader, epoch int32
	changes       []leaderChange // oldest first; at most changesMax
}

type leaderChange struct {
	former  int32
	noticed int64
}

const changesMax = 8

// at returns the leader at the given time.
func (l *leadership) at(ns int64) int32 {
	for _, c := range l.changes {
		if ns < c.noticed {
			return c.former
		}
	}
	return l.leader
}

func newEvents(clk *clock) *events {
	return &events{clk: clk, log: timeline.NewLog(clk.now), errors: map[int32]int64{},
		replicas: replicas.NewTracker(), addresses: map[int32]string{}}
}

// follow sets the partitions of a round, and their leaders.
func (e *events) follow(layout *client.Layout, leaders []int32) {
	e.layout, e.leaders = layout, nil
	for _, leader := range leaders {
		e.leaders = append(e.leaders, leadership{leader: leader, epoch: -1})
	}
}

// add adds the entries of a process. It replaces a partition with the broker that led it when the producer last heard
// from it.
func (e *events) add(entries []timeline.Entry, dropped int64) {
	if e == nil {
		return
	}
	e.dropped += dropped
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, entry := range entries {
		if entry.OfLeader {
			entry.Broker, entry.OfLeader = e.leaders[entry.Broker].at(int64(entry.Known)), false
		}
		e.log.Add(entry)
		if entry.Kind == timeline.Error {
			e.errors[entry.Broker] += entry.Count
		}
	}
}

func (e *events) note(kind timeline.Kind, from, to int64, broker int32, text string, count int64) {
	if e != nil {
		e.log.Add(timeline.Entry{Event: Event{Kind: kind, From: time.Duration(from), To: time.Duration(to),
			Broker: broker, Text: text, Count: count}})
	}
}

// watch polls the metadata until ctx ends, and once more afterwards. It notes leader changes and absent brokers, but no
// failed requests, because the clients report the same failures. It passes the topics' states to the callback.
func (e *events) watch(ctx context.Context, topics *client.Topics, every time.Duration, seen func([]client.State)) {
	absentSince := map[int32]int64{} // every broker seen so far; 0 while it is present
	e.notePresent(topics.Brokers, absentSince)
	topics.Poll(ctx, every, func(v client.View) {
		now := e.clk.now()
		view := replicas.View{Broker: v.Broker, Asked: now - int64(time.Since(v.Asked)), At: now}
		if v.Err != nil {
			e.replicas.See(view)
			return
		}
		if view.Partitions, e.refusal = partitionsOf(e.layout, v.States); e.refusal == nil {
			e.replicas.See(view)
		}
		e.noteLeaders(v.States, now)
		seen(v.States)
		for broker, since := range absentSince {
			if since != 0 {
				e.note(timeline.Absent, since, now, broker, "", 0)
			} else if _, present := v.Brokers[broker]; !present {
				absentSince[broker] = now
				e.note(timeline.Absent, now, now, broker, "", 1)
			}
		}
		e.notePresent(v.Brokers, absentSince)
	})
}

func (e *events) notePresent(brokers map[int32]string, absentSince map[int32]int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for broker, address := range brokers {
		absentSince[broker] = 0
		e.addresses[broker] = address
	}
}

// address returns the last known address of a broker.
func (e *events) address(broker int32) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.addresses[broker]
}

// noteLeaders compares the topics' metadata with the known leaders. It ignores the stale view of a broker that is
// behind, and the time during which a partition has no leader.
func (e *events) noteLeaders(states []client.State, now int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for t, state := range states {
		from, to := e.layout.Range(t)
		for p, leader := range state.Leaders[:min(len(state.Leaders), int(to-from))] {
			l := &e.leaders[int(from)+p]
			if leader < 0 || state.Epochs[p] < l.epoch {
				continue
			}
			l.epoch = state.Epochs[p]
			if leader != l.leader {
				e.note(timeline.Leader, now, now, l.leader, fmt.Sprintf("to broker %d", leader), 1)
				l.changes = append(l.changes[max(0, len(l.changes)+1-changesMax):], leaderChange{l.leader, now})
				l.leader = leader
			}
		}
	}
}

// result returns the events with times relative to the given start, and the number of dropped events. It omits the
// events that ended before the start.
func (e *events) result(start int64) (list []Event, dropped int64) {
	entries, dropped := e.log.Take()
	for _, entry := range entries {
		event := entry.Event
		event.From, event.To = max(0, event.From-time.Duration(start)), event.To-time.Duration(start)
		event.Count = max(event.Count, 1)
		if event.To >= 0 {
			list = append(list, event)
		}
	}
	return list, dropped + e.dropped
}

// writeEvents writes one line of the result table that sums up the stalls and the changes in the cluster.
func writeEvents(w io.Writer, list []Event) {
	var longest Event
	count := map[timeline.Kind]int64{}
	for _, e := range list {
		if e.Kind == timeline.Leader {
			count[e.Kind] += e.Count
		} else {
			count[e.Kind]++
		}
		if e.Kind == timeline.Stall && e.To-e.From > longest.To-longest.From {
			longest = e
		}
	}
	var parts []string
	if n := count[timeline.Stall]; n > 0 {
		parts = append(parts, fmt.Sprintf("stalls: %d, the longest %.1f s on broker %d at %.0f s", n,
			(longest.To-longest.From).Seconds(), longest.Broker, longest.From.Seconds()))
	}
	if n := count[timeline.Leader]; n > 0 {
		parts = append(parts, fmt.Sprintf("leader changes: %d", n))
	}
	if n := count[timeline.Absent]; n > 0 {
		parts = append(parts, fmt.Sprintf("absences of a broker: %d", n))
	}
	if len(parts) > 0 {
		fmt.Fprintf(w, "events\t%s\n", strings.Join(parts, "; "))
	}
}

// stallMin is how long a partition must acknowledge nothing, while a record is waiting, to count as stalled.
const stallMin = 500 * time.Millisecond

// noteEvents records a failed record, and a stall that ends with the record's outcome.
func (p *producer) noteEvents(s *slot, now int64, err error) {
	note := func(kind timeline.Kind, from int64, text string) {
		p.load.witness.Events.Add(timeline.Entry{OfLeader: true, Known: time.Duration(p.heard[s.part]),
			Event: Event{Kind: kind, From: time.Duration(from), To: time.Duration(now), Broker: p.first + s.part,
				Text: text, Count: 1}})
	}
	if since := max(s.sent+int64(p.load.cfg.Linger), p.heard[s.part]); now-since >= int64(stallMin) {
		note(timeline.Stall, since, "")
	}
	if err != nil {
		note(timeline.Error, now, err.Error())
	}
	p.heard[s.part] = now
}
