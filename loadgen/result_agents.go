package loadgen

import (
	"fmt"
	"io"
	"slices"
	"time"

	"dyno/internal/textfile"
)

// Fleet describes the agents of a run.
type Fleet struct {
	Agents []AgentResult `json:"agents"`
	// StartSkew is the time between the first and the last agent's start.
	StartSkew time.Duration `json:"start_skew_ns"`
	// ClockError bounds the error of an end-to-end latency whose record was sent and consumed on different agents.
	ClockError time.Duration `json:"clock_error_ns"`
}

// AgentResult is one agent's share of a run.
type AgentResult struct {
	Name       string     `json:"name"`
	Producers  int        `json:"producers"`
	Consumers  int        `json:"consumers"`
	Sent       int64      `json:"sent"`
	Acked      int64      `json:"acked"`
	Failed     int64      `json:"failed"`
	Unknown    int64      `json:"unknown"`
	Consumed   int64      `json:"consumed"`
	MsgsPerS   float64    `json:"msgs_per_s"`
	Response   *Quantiles `json:"response_ns"`
	ClientCPUS float64    `json:"client_cpu_s"`
	Capacity   float64    `json:"generator_capacity_per_s"` // 0 if not measured
	// WallOffset is how far the agent's wall clock is ahead of the coordinator's. Latencies and timestamps
	// use the coordinator's clock. If the agent's wall clock is behind, its records time out later by that much.
	WallOffset time.Duration `json:"wall_offset_ns"`
	// Failure says why the agent was lost. It is empty if the agent completed the run.
	Failure string `json:"failure,omitempty"`
}

// fleet describes the agents' shares of a result.
func (s *session) fleet(r *Result) *Fleet {
	f, cfg := &Fleet{}, s.cfg
	var starts, clockErrors []int64
	for _, m := range s.crew.members {
		wallOffset, clockError := m.clock.result()
		a := AgentResult{
			Name: m.name, Producers: m.part.count(cfg.Producers),
			Consumers: m.part.count(cfg.consumerCount(len(s.lead))),
			Sent:      max(m.totals.Sent, m.sum.answered()), Acked: m.sum.Acked, Failed: m.sum.Failed,
			Consumed: m.sum.Consumed, Response: QuantilesOf(m.response), ClientCPUS: m.cpu(), Capacity: m.capacity,
			WallOffset: wallOffset,
		}
		a.Unknown = a.Sent - a.Acked - a.Failed
		if timed := r.Acked - s.warm.acked; timed > 0 {
			a.MsgsPerS = r.MsgsPerS * float64(max(0, a.Acked-m.warm.Acked)) / float64(timed)
		}
		if lost := m.lost.Load(); lost != nil {
			a.Failure = (*lost).Error()
		}
		if m.totals.Began != 0 {
			starts = append(starts, m.totals.Began)
		}
		f.Agents, clockErrors = append(f.Agents, a), append(clockErrors, clockError)
	}
	if len(starts) > 0 {
		f.StartSkew = time.Duration(slices.Max(starts) - slices.Min(starts))
	}
	slices.Sort(clockErrors)
	if len(clockErrors) > 1 {
		f.ClockError = time.Duration(clockErrors[len(clockErrors)-1] + clockErrors[len(clockErrors)-2])
	}
	return f
}

// write writes the table of the agents. The boolean argument says that the run measured end-to-end latencies.
func (f *Fleet) write(w io.Writer, e2e bool) {
	if f == nil {
		return
	}
	fmt.Fprintln(w, "\nagent\tproducers\tconsumers\trecords/s\tp99\tacked\tCPU\t")
	for _, a := range f.Agents {
		p99 := "-"
		cpu := fmt.Sprintf("%.2f s", a.ClientCPUS)
		note := ""
		if a.Response != nil {
			p99 = ms(a.Response.P99)
		}
		if a.Failure != "" {
			cpu, note = "-", "lost: "+textfile.PrintableLine(a.Failure)
		} else if a.WallOffset.Abs() > wallErrorMin {
			note = fmt.Sprintf("its wall clock is off by %v; the coordinator's clock was used",
				a.WallOffset.Round(time.Second))
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%s\t%d\t%s\t%s\n", textfile.PrintableLine(a.Name), a.Producers, a.Consumers,
			formatRate(a.MsgsPerS, 0), p99, a.Acked, cpu, note)
	}
	fmt.Fprintf(w, "The agents started within %s.", ms(int64(f.StartSkew)))
	if e2e {
		fmt.Fprintf(w, " Their clocks add an error of at most %s to e2e.", ms(int64(f.ClockError)))
	}
	fmt.Fprintln(w)
}
