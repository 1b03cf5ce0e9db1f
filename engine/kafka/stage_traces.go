package kafka

import "time"

// beginTrace starts to time the stages of a sampled request; see package stages.
func (p *produce) beginTrace() { p.trace = p.c.srv.stages.Begin(p.c.srv.start.Add(p.c.rd.at)) }

// traceBatch adds a batch to the trace of a sampled request.
func (p *produce) traceBatch(d *producePart) {
	d.Trace = p.trace
	p.trace.Records += int64(d.Batch.Records)
}

// finishTraces records the sampled requests whose responses were just written.
func (c *conn) finishTraces(now time.Duration) {
	for _, t := range c.wr.traces {
		c.srv.stages.Finish(t, c.srv.start.Add(now))
	}
	c.wr.traces = c.wr.traces[:0]
}
