package experiments

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

var acks = known{
	purpose: "what acks 0, 1 and all cost, and how many acknowledged records each loses to kill -9 and to a power cut",
	question: "What do acks 0, 1 and all cost, saturated and at one rate, and how many records that were acknowledged are gone after kill -9 of the leader, of all brokers, " +
		"and after a power cut of all of them that drops every unsynced write?",
	expectation: "acks=1 waits for the leader's own sync, acks=all for that of a majority, which goes on at the same time: saturated they differ by less than 30 %, and at one rate the p99 " +
		"of acks=all is at most twice that of acks=1. acks=all loses nothing, whatever is killed or cut. acks=1 loses what a killed leader had synced and no other node had: a few records a " +
		"kill, often none, for peers are sent to before the sync ends; the same where all are gone and others elect first. acks=0 counts a record as acknowledged once the socket took it: " +
		"what was on its way to a killed node, or not synced at a cut, is lost. There are no relaxed modes to compare: no topic can opt out of the sync.",
	build: buildAcks,
}

const (
	acksRate     = 20_000 // records/s of 1 KiB, that every mode carries
	acksLossRate = recoveryRate
	acksKills    = 3 // of the leader, in one repetition
)

var acksModes = []string{"0", "1", "all"}

// acksLosses are what happens to the cluster, by family of configurations. A quick run has each way
// and each mode once or twice.
var acksLosses = []struct {
	name  string
	quick []string
}{{"kill-leader", []string{"0", "all"}}, {"kill-all", []string{"1"}}, {"power", []string{"1", "all"}}}

func buildAcks(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Units = slices.Concat(lab.LoadUnits, []record.Unit{{Name: "errors", Unit: "errors", Better: "lower"}})
	p.E.Columns = conclusion.ColumnsOf("throughput", "response_p50", "response_p99", "response_p999", "fsyncs", "broker_cpu", "client_cpu",
		"acked", "lost", "duplicated", "reordered", "errors")
	p.E.Config["acks"], p.E.Config["rate"], p.E.Config["rate_losses"] = strings.Join(acksModes, ","), acksRate, acksLossRate
	p.E.Config["lost_is"] = "records that were acknowledged and are not there when everything is read back; at acks=0 acknowledged means handed to the socket"
	p.E.Config["power_cut_is"] = "three nodes in one process on disks in memory: all disks stop at once and keep what was synced, and a part of the rest that the seed chooses"
	for _, mode := range acksModes {
		s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Acks: mode}
		p.Dyno("saturate/acks-"+mode, "saturate", s, p.Headline(), nil)
		s.Rate = acksRate
		if !cfg.Quick || mode == "all" {
			p.Dyno("rate/acks-"+mode, "rate", s, p.Headline(), nil)
		}
		losses(p, mode)
	}
	p.AtLeast("throughput, saturated, acks=all against acks=1", "throughput", "saturate/acks-all", "saturate/acks-1", 0.7)
	if !cfg.Quick {
		p.AtMost("p99 at one rate, acks=1 against acks=all", "response_p99", "rate/acks-all", "rate/acks-1", 2)
	}
	p.E.Answer = acksAnswer
	return p.E
}

// losses adds the configurations of one mode that count what is lost.
func losses(p *scenario.Plan, mode string) {
	kills := acksKills
	if p.Cfg.Quick {
		kills = 1
	}
	s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Acks: mode, Rate: acksLossRate}
	spec := p.Spec(s)
	spec.Producers, spec.Spread, spec.Probe, spec.Warmup = 1, 1, -1, 0
	events := map[string]scenario.Events{"kill-leader": scenario.Kills(kills), "kill-all": scenario.Whole(syscall.SIGKILL)}
	for _, loss := range acksLosses {
		if p.Cfg.Quick && !slices.Contains(loss.quick, mode) {
			continue
		}
		c := p.Add(lab.Cell{Arm: loss.name + "/acks-" + mode, Block: loss.name, Repetitions: p.Cfg.Once(conclusion.PlainReps),
			Params: scenario.Params(s), NeedsDyno: loss.name != "power",
			Measure: func(ctx context.Context, b *lab.CellEnv) error {
				if loss.name == "power" {
					return scenario.Power(ctx, b, spec, s.Brokers())
				}
				return scenario.MeasureOutage(ctx, b, spec, lab.LoadSpec{}, func(ctx context.Context, o *scenario.Outage) error {
					err := events[loss.name](ctx, o)
					clear(o.Found) // times, which mean nothing at acks=0
					return err
				})
			}})
		c.Params["event"] = loss.name
		if mode == "all" {
			p.Always("acknowledged records lost at acks=all, "+loss.name, "lost", c.Arm, 0)
		}
	}
}

// acksAnswer counts what each mode lost.
func acksAnswer(run *record.Run) (string, []record.Factor) {
	var words []string
	for _, mode := range acksModes {
		var lost []string
		for _, loss := range acksLosses {
			arm := run.Arm(loss.name + "/acks-" + mode)
			if arm == nil || len(arm.Repetitions) == 0 {
				continue
			}
			gone, acked := 0.0, 0.0
			for _, rep := range arm.Repetitions {
				gone, acked = gone+rep.Values["lost"], acked+rep.Values["acked"]
			}
			lost = append(lost, fmt.Sprintf("%s %.0f of %.0f", loss.name, gone, acked))
		}
		if len(lost) > 0 {
			words = append(words, fmt.Sprintf("acks=%s lost: %s", mode, strings.Join(lost, ", ")))
		}
	}
	return conclusion.Join(words...), nil
}
