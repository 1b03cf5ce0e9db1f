package multiraft

import (
	"time"

	"dyno/engine/replica"
	"dyno/internal/stages"
)

// traceSubmit moves the traces from the replicas' output to the batch, and ends their time in the queue.
func (b *batch) traceSubmit(out *replica.Output) {
	if len(out.Traces) == 0 {
		return
	}
	b.traces, out.Traces = out.Traces, b.traces
	now := time.Now()
	for _, t := range b.traces {
		t.End(stages.Queue, now)
	}
}

// traceSync notes the batch's sync in its traces. It must run before the waiters are notified, because the trace of an
// answered request is reused.
func (b *batch) traceSync() {
	sync := &b.append.LastSync
	for _, t := range b.traces {
		t.End(stages.WAL, sync.Start)
		t.End(stages.Sync, sync.Start.Add(sync.Took))
	}
}
