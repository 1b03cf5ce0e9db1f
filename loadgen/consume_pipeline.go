package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/textfile"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/consume"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/verify"
)

// A pipeline, such as a mirror or a stream job, copies the run's records to another topic. It may put a record into any
// partition, so one consumer reads that whole topic. The consumer identifies each record by its header, and audits it
// as a record of the partition to which it was written.

// Pipeline names the topic from which a run reads its records. The zero value means that there is no pipeline.
type Pipeline struct {
	Topic string
	// Brokers, TLS and SASL describe the topic's cluster. Without Brokers, that is the cluster to which the run writes.
	Brokers []string
	TLS     TLSConfig
	SASL    SASLConfig
	// Transforms allows the pipeline to change a record, as long as it keeps the value or the record headers.
	Transforms bool
	// Timeout is how long the run waits for missing records after the last arrival; default Config.DrainTimeout.
	Timeout time.Duration
}

// PipelineResult describes the pipeline of a run. The Verification holds the counts.
type PipelineResult struct {
	Topic   string        `json:"topic"`
	Timeout time.Duration `json:"timeout_ns"`
}

func (c *Config) piped() bool { return c.Pipeline.Topic != "" }

func (c *Config) setPipelineDefaults() {
	if !c.piped() {
		return
	}
	c.Verify = true
	c.VerifyLive = true
	c.Consumers = cmp.Or(c.Consumers, 1)
	c.Isolation = cmp.Or(c.Isolation, ReadCommitted)
	c.Pipeline.Timeout = cmp.Or(c.Pipeline.Timeout, c.DrainTimeout)
}

func (c *Config) validatePipeline() error {
	p := &c.Pipeline
	hasSettings := len(p.Brokers) > 0 || p.Transforms || p.Timeout != 0
	switch {
	case !c.piped() && hasSettings:
		return usage("the settings of a pipeline need the topic that it writes to: add --read-topic")
	case !c.piped():
		return nil
	case c.topicCount() > 1 || strings.Contains(p.Topic, ",") || c.System != nil:
		return usage("a pipeline needs the Kafka protocol, one topic to write to and one topic to read from")
	case c.Consumers > 1 || c.Groups > 0 || c.Backlog > 0:
		return usage("one consumer reads the output of a pipeline: omit --consumers, --groups and --backlog")
	case p.Topic == c.Topic && len(p.Brokers) == 0:
		return usage("--read-topic names the topic to which the load writes: name another topic, or add --read-brokers")
	case p.Timeout < 0:
		return usage("the timeout of a pipeline must not be negative")
	default:
		return checkLogin(&p.TLS, &p.SASL)
	}
}

// addCopy adds the header of the record in s as a record header, unless it already is one.
func (s *slot) addCopy(header []byte) {
	n := len(s.rec.Headers)
	if n == int(s.covered) {
		s.headers = append(s.headers[:n], kgo.RecordHeader{Key: ProofHeader, Value: header[:proof.HeaderBytes]})
		s.rec.Headers = s.headers
	}
}

// startPipe starts the consumer of the pipeline's output. The result is a note for the user, or "".
func (l *load) startPipe(ctx context.Context, input consume.TopicIdentity) (note string, _ error) {
	cfg, out := *l.cfg, &l.cfg.Pipeline
	if len(out.Brokers) > 0 {
		cfg.Brokers = out.Brokers
		cfg.TLS = out.TLS
		cfg.SASL = out.SASL
	}
	// The output has its own witness, because its brokers' ids say nothing about the loaded cluster.
	t := target{cfg: &cfg, witness: client.NewWitness()}
	if err := t.prepareClients(context.WithoutCancel(ctx)); err != nil {
		return "", err
	}
	topics, err := client.NewTopics([]string{out.Topic}, t.shared, t.witness)
	if err != nil {
		return "", usage("%w", err)
	}
	l.pipe, note, err = consume.StartPipe(ctx, consume.PipeOptions{
		Topic: out.Topic, Topics: topics, Input: input,
		Brokers: cfg.Brokers, ClientOpts: t.fetchOpts, FetchOpts: cfg.Client.fetchOpts(), Timeout: cfg.ConnectTimeout,
		Now: l.clk.now, Errors: &l.fetchErr,
		Audit: verify.NewPipeline(l.verifiedRun(), out.Transforms), Arrived: l.addMeters(1)[0].arrived,
	})
	return note, err
}

// pipeStep waits for the records in the pipeline; see consume.Pipe.Await. The reply is a pipeEnd.
type pipeStep struct{ Records, Sent int64 }

type pipeEnd struct {
	Busy bool // the pipeline was still writing other records when the wait ended
}

func (s pipeStep) apply(ctx context.Context, l *load) (any, error) {
	if l.pipe == nil {
		return nil, nil
	}
	busy, err := l.pipe.Await(ctx, s.Records, s.Sent, l.cfg.Pipeline.Timeout)
	if !busy {
		return nil, err
	}
	return pipeEnd{Busy: true}, nil
}

// awaitPipeline waits for the records that may be in the pipeline. A record that does not arrive counts as lost.
func (s *session) awaitPipeline() {
	s.behind = ask(context.Background(), s.crew, pipeStep{s.outcome.Possible, s.outcome.Sent},
		func(_ *member, end pipeEnd) { s.pipeBusy = end.Busy })
}

// violation implements Result.Violation. A pipeline may deliver a record more than once or out of order.
func (p *PipelineResult) violation(r *Result) string {
	v := r.Detail.Verification
	switch topic := textfile.PrintableLine(p.Topic); {
	case v.Read == 0 && v.Lost > 0:
		return fmt.Sprintf("none of the %d acknowledged records arrived in topic %s within %v; %d other records did",
			r.Acked, topic, p.Timeout, v.Foreign)
	case v.Corrupted > 0 || r.acks == AcksAll && v.Lost+v.Aborted+v.Torn+v.Refused > 0:
		return fmt.Sprintf("%d lost and %d changed of %d acknowledged, on the way to topic %s%s", v.Lost, v.Corrupted,
			r.Acked, topic, v.rareOffences())
	}
	return ""
}

func (p *PipelineResult) write(w io.Writer) {
	if p != nil {
		fmt.Fprintf(w, "pipeline\tread from topic %s; duplicates and reordering are counted, but allowed\n",
			textfile.PrintableLine(p.Topic))
	}
}
