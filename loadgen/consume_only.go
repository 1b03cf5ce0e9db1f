package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/consume"
)

// modeConsume is the value of Detail.Mode with Config.ConsumeOnly.
const modeConsume = "consume"

// setConsumeOnlyDefaults drops the settings of the producers, so that one workload file serves both sides.
func (c *Config) setConsumeOnlyDefaults() {
	if !c.ConsumeOnly {
		return
	}
	c.Producers = 0
	c.ClosedLoop = 0
	c.Rate = 0
	c.Profile = Profile{}
	c.ProbeDuration = -1
	c.Transactions = false
	c.CommitEvery = 0
	c.AbortShare = 0
	c.Tombstones = 0
	c.Workload = Workload{}
	c.Compression = "none"
}

func (c *Config) validateConsumeOnly() error {
	switch {
	case !c.ConsumeOnly && c.FromStart:
		return usage("only a load without producers can read from the start")
	case !c.ConsumeOnly:
	case c.Consumers == 0:
		return usage("a load without producers needs consumers: add --groups or --consumers")
	case c.Verify || c.System != nil:
		return usage("a load without producers has no records of its own to verify: omit --verify and --read-topic")
	case c.Records > 0 || c.Backlog > 0 || c.UntilSteady:
		return usage("a load without producers excludes records, a backlog and until-steady")
	case c.FromStart && (c.Warmup > 0 || c.UntilStopped):
		return usage("a read from the start excludes a warm-up and until-stopped")
	}
	return nil
}

// clockErrorMax is how far another client's clock may be ahead, as two clocks with NTP can be.
const clockErrorMax = 50 * time.Millisecond

// measureForeign counts the records that other clients wrote. Their latency counts from their timestamps.
func (l *load) measureForeign(e *epoch, records []*kgo.Record, seen consume.OffsetSet, now int64) {
	timed := now >= l.timedFrom.Load() && now <= l.win.end.Load() && !l.stopped.Load()
	wall := l.clk.stamp(now)
	for _, r := range records {
		switch {
		case r.Attrs.IsControl():
		case seen.Has(r.Offset):
			e.Redelivered++
		default:
			e.Consumed++
			e.Bytes += int64(len(r.Key) + len(r.Value))
			if timed {
				e.Timed++
			}
			if !timed || l.cfg.FromStart {
				continue
			}
			took := wall.Sub(r.Timestamp)
			if took < -clockErrorMax {
				e.FromFuture++
			}
			l.recordE2E(e, now, int64(took))
		}
	}
}

// followOffsets measures the lag of consumers that read what other clients write, until the load stops sending. With
// Config.FromStart, it stops the load once the consumers have reached the offsets in s.final.
func (s *session) followOffsets() {
	pause, ends := collectEvery/2, s.final
	if s.cfg.FromStart {
		pause = 20 * time.Millisecond
	}
	sleep.For(s.sending, time.Duration(s.start-s.clk.now()))
	for moved := time.Now(); sleep.For(s.sending, pause) && !s.draining.Load(); {
		var err error
		if !s.cfg.FromStart {
			listing, cancel := context.WithTimeout(s.sending, s.adminTimeout())
			ends, err = s.loaded.Ends(listing)
			cancel()
			if err != nil {
				continue
			}
			s.listed.Store(s.clk.now())
		}
		left, err := s.unreadOffsets(ends, s.cfg.Groups > 0)
		if s.offsetLag.Swap(left) != left {
			moved = time.Now()
		}
		if s.cfg.FromStart && left > 0 && time.Since(moved) > s.cfg.DrainTimeout {
			err = cmp.Or(err, fmt.Errorf("%w: the consumers stopped %d offsets short of the end", ErrIncomplete, left))
		}
		s.unfinished = err
		if err != nil || s.cfg.FromStart && left == 0 {
			s.stop()
		}
	}
}

// blindFor returns for how long the lag of a load without producers has been unknown, because the cluster does not list
// its offsets. The consumers alone cannot tell such a cluster from an idle topic.
func (s *session) blindFor(now int64) time.Duration {
	if !s.cfg.ConsumeOnly || s.cfg.FromStart {
		return 0
	}
	return max(0, time.Duration(now-max(s.listed.Load(), s.start))-2*collectEvery)
}

// writeConsumed writes the table for the result of a load without producers.
func (r *Result) writeConsumed(w io.Writer) {
	d := &r.Detail
	fmt.Fprintf(w, "mode\t%s, %d partitions, window %v\n", d.Mode, d.Partitions, d.Window.Round(time.Millisecond))
	fmt.Fprintf(w, "throughput\t%s records/s, %s MB/s (%d records, summed over all groups)\n",
		formatRate(r.MsgsPerS, 0), formatRate(r.BytesPerS/1e6, 1), d.Confirmed)
	d.Consumption.write(w)
	r.writeCPU(w, d.Confirmed)
	r.writeLimits(w)
	r.writeFindings(w)
}
