package loadgen

import (
	"errors"
	"time"

	"dyno/loadgen/internal/fault"
	"dyno/loadgen/internal/proof"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// settle records the outcome of a record and returns the current time.
func (p *producer) settle(s *slot, err error) int64 {
	now := p.load.clk.now()
	if p.watched {
		s.waiting.Store(0)
	}
	fate := proof.Acked
	if err != nil {
		fate = fateOf(err)
		p.load.errs.Note(err)
	}
	if p.heard != nil {
		p.noteEvents(s, now, err)
	}
	p.ledger.Settle(s.part, s.seq, fate)
	if p.load.lastValues != nil {
		p.noteUpdate(s, fate)
	}
	p.rec.mu.Lock()
	e := p.rec.active
	if fate != proof.Acked && s.intended >= p.load.win.warmEnd {
		e.censor(p.load.failedAfter(s.intended, now))
	}
	if p.outages != nil {
		outcome := fault.Outcome{Partition: p.first + s.part, Intended: s.intended,
			Ready: s.sent + int64(p.load.cfg.Linger), At: now, Acked: fate == proof.Acked}
		p.outages[s.part].Note(&e.signs, *p.load.faultTimes.Load(), outcome,
			func() fault.Attempt { return p.lastAttempt(s) })
	}
	if p.served != nil && s.intended >= p.load.win.warmEnd {
		p.noteBroker(e, s, now, fate == proof.Acked)
	}
	switch fate {
	case proof.Acked:
		p.last = now
		if p.load.cfg.Acks != AcksNone {
			p.ledger.Place(s.part, s.seq, s.rec.Offset, p.load.cfg.Verify)
		}
		e.Acked++
		p.rec.acked++
		e.Bytes += int64(len(s.rec.Value) + len(s.rec.Key))
		if s.intended >= p.load.win.warmEnd {
			e.Timed++
			if end := p.load.win.end.Load(); end > 0 && now > end {
				e.After++
			}
			e.record(seriesResponse, now-s.intended)
			e.record(seriesDelay, s.sent-s.intended)
			e.record(seriesService, now-s.sent)
			p.recordSplit(e, s, now)
			// Without a schedule, a warm-up record that completes within the timed window is measured too. Otherwise a
			// stall that began in the warm-up and extended into the window would not show in the latencies.
		} else if p.load.cfg.Rate == 0 && now > p.load.win.warmEnd {
			e.record(seriesResponse, now-s.intended)
			p.recordSplit(e, s, now)
		}
	case proof.Failed:
		e.Failed++
	default:
		e.Unknown++
	}
	p.rec.mu.Unlock()
	if fate == proof.Acked && p.load.cfg.Acked != nil {
		p.load.cfg.Acked(p.first+s.part, time.Duration(now-s.sent))
	}
	return now
}

// fateOf returns the outcome of a record whose produce callback received err. A record is Failed only if the error
// proves that the record was rejected before the append. A retriable error proves nothing: an earlier attempt may have
// been stored, and a storage error can occur after the append.
func fateOf(err error) proof.Fate {
	for _, refused := range []error{
		kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.TopicAuthorizationFailed,
		kerr.ClusterAuthorizationFailed, kerr.InvalidTopicException, kerr.PolicyViolation, kerr.InvalidRequiredAcks,
		kerr.InvalidTimestamp, kgo.ErrMaxBuffered, ErrRefused,
	} {
		if errors.Is(err, refused) {
			return proof.Failed
		}
	}
	return proof.Unknown
}

// measuredSeries returns the kinds of latency that a producer records. Without a schedule, the service time equals the
// response time and there is no send delay. At acks 0 there are no responses to measure.
func measuredSeries(cfg *Config) []series {
	var which []series
	if cfg.Acks != AcksNone && !cfg.ConsumeOnly {
		which = append(which, seriesResponse)
	}
	if cfg.splitsLatency() && !cfg.ConsumeOnly {
		which = append(which, seriesBatch, seriesCluster)
	}
	if cfg.Rate > 0 {
		which = append(which, seriesDelay)
		if cfg.Acks != AcksNone {
			which = append(which, seriesService)
		}
	}
	return which
}
