package learn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Options configures Run. Only Progress is optional.
type Options struct {
	Topics   []string      // names, or patterns in the syntax of path.Match
	Last     time.Duration // the longest period
	MaxBytes int64
	ReadRate int64         // bytes per second
	Timeout  time.Duration // of one request
	Watch    time.Duration // how long the end offsets are watched if the timestamps give no rate
	Generate Generator
	Progress func(done float64, received int64)
}

// Result is a learnt workload.
type Result struct {
	File    []byte
	Summary string
	Flags   string // for dyno load
}

// joinFirst returns an error that holds the first few of the texts, or nil if there are none.
func joinFirst(texts []string) error {
	if len(texts) == 0 {
		return nil
	} else if len(texts) > 3 {
		texts = append(slices.Clip(texts[:3]), fmt.Sprintf("and %d more", len(texts)-3))
	}
	return errors.New(strings.Join(texts, "; "))
}

// Run learns a workload. It reads through its own client, which has the options of the given client. If the workload is
// incomplete, Run returns it together with an error. If nothing was learnt, the result is nil.
func Run(ctx context.Context, like *kgo.Client, o Options) (*Result, error) {
	m := &meter{rate: float64(o.ReadRate), began: time.Now(), limit: o.MaxBytes}
	// The dial function of the given client includes TLS.
	cl, err := kgo.NewClient(append(slices.Clip(like.Opts()), kgo.ClientID("dyno-learn"), kgo.DialTLSConfig(nil),
		kgo.Dialer(m.wrap(like.OptValue(kgo.Dialer).(dialFunc))), kgo.RequestTimeoutOverhead(o.Timeout),
		kgo.RequestRetries(1), kgo.MaxDecompressBatchBytes(decompressedMax))...)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	s := &source{cl: cl, meter: m, report: &report{}, timeout: o.Timeout, down: map[int32]error{}}
	w, err := s.learn(ctx, &o)
	if ctx.Err() != nil && w == nil {
		return nil, errors.New("interrupted before anything was learnt")
	} else if w == nil {
		return nil, cmp.Or(err, joinFirst(texts(append(s.report.failures, s.report.notes...))))
	}
	return &Result{File: w.file(s.report), Summary: w.summary(s.report, m.received()), Flags: w.flags()},
		joinFirst(texts(s.report.failures))
}

// learn returns nil if nothing was learnt. The error or the report then says why.
func (s *source) learn(ctx context.Context, o *Options) (*workload, error) {
	r := s.report
	if err := s.describe(ctx, o.Topics); err != nil {
		return nil, err
	}
	s.findLogs(ctx)
	if len(s.partitions(hasRecords)) == 0 {
		return nil, nil
	}
	s.readConfigs(ctx)
	per := s.findPeriod(ctx, o.Last)
	s.findSpans(ctx, per)
	readers := s.findReaders(ctx)
	t := s.sample(ctx, per, func(done float64) {
		if o.Progress != nil {
			o.Progress(done, s.meter.received())
		}
	})
	if ctx.Err() != nil {
		r.failf("interrupted after a sample of %d records", t.seen)
	}
	if t.scattered() {
		s.useWholeLogs()
	}
	s.reportTopicsBehind(ctx, per)
	w := newWorkload(s.topics, t, r)
	if len(w.topics) == 0 {
		return nil, nil
	}
	w.pace = s.findPace(ctx, t, w.records, o.Watch)
	w.Rate, w.Curve = cmp.Or(w.pace.rate, rateAssumed), w.pace.curve
	w.fitGroups(readers, r)
	if t.seen == 0 {
		return w, nil
	} else if t.seen < 1000 {
		advice := ""
		if len(s.partitions(func(p *partition) bool { return p.end-p.begin > p.offsets() })) > 0 && w.records < 1000 {
			advice = ": a longer --last includes older records"
		}
		r.notef("the sample has only %d records, so the workload is a rough estimate%s", t.seen, advice)
	}
	w.fitRecords(r)
	w.fitProducers(r)
	w.noteSampleError(r)
	w.fitCodec(r)
	w.fitTransactions(r)
	w.fitConfigs(r)
	w.compareTopics(r)
	t.forgetRecords()
	if err := w.calibrate(o.Generate); err != nil {
		r.failf("failed to calibrate the batches: %v", err)
	} else {
		w.notePredictions(r)
	}
	changes := "changes of the rate"
	if w.pace.resolution > 0 {
		changes += " within " + w.pace.resolution.String()
	}
	r.notef("not measured: the producers' acks, linger and batch size, the consumers' settings, and %s", changes)
	return w, nil
}
