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

var acks = definition{
	purpose: "the cost of acks 0, 1 and all, and the acknowledged records lost to kill -9 and to a power cut",
	question: "What do acks=0, acks=1 and acks=all cost, at saturation and at a fixed rate? How many acknowledged " +
		"records are lost after kill -9 of the leader, after kill -9 of all brokers, and after a power cut of all " +
		"brokers that drops unsynced writes?",
	expectation: "acks=1 waits for the leader's sync. acks=all waits for a majority, whose syncs run in parallel. " +
		"At saturation the two differ by less than 30 %, and at a fixed rate the p99 of acks=all is at most twice " +
		"that of acks=1. acks=all loses nothing in any of the failures. acks=1 loses records that only the killed " +
		"leader had synced: a few per kill and often none, because the leader sends to its followers before its " +
		"sync ends. The same applies if all nodes fail and another node is elected first. acks=0 counts a record as " +
		"acknowledged once it is written to the socket, so it loses records that are in flight to a killed node or " +
		"unsynced at a power cut. There are no relaxed modes to compare, because no topic can disable the sync.",
	build: buildAcks,
}

const (
	acksRate     = 20_000 // records/s, 1 KiB each; sustainable in every acks mode
	acksLossRate = recoveryRate
	acksKills    = 3 // leader kills per repetition
)

var acksModes = []string{"0", "1", "all"}

// acksLosses lists the injected failures under which lost records are counted. A full run tests each failure with every
// acks mode. A quick run uses only the modes in the failure's quick field, which together cover each mode once or
// twice.
var acksLosses = []struct {
	name  string
	quick []string
}{{"kill-leader", []string{"0", "all"}}, {"kill-all", []string{"1"}}, {"power", []string{"1", "all"}}}

func buildAcks(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Units = slices.Concat(conclusion.LoadUnits, []record.Unit{{Name: "errors", Unit: "errors", Better: "lower"}})
	p.E.Columns = conclusion.ColumnsOf("throughput", "response_p50", "response_p99", "response_p999", "fsyncs",
		"broker_cpu", "client_cpu",
		"acked", "lost", "duplicated", "reordered", "errors")
	p.E.Config["acks"] = strings.Join(acksModes, ",")
	p.E.Config["rate"], p.E.Config["rate_losses"] = acksRate, acksLossRate
	p.E.Config["lost_is"] = "acknowledged records that are missing when everything is read back; with acks=0, " +
		"acknowledged means written to the socket"
	p.E.Config["power_cut_is"] = "three nodes run in one process on in-memory disks; all disks stop at once and " +
		"keep the synced data, plus a random part of the unsynced data"
	for _, mode := range acksModes {
		s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Acks: mode}
		p.Dyno("saturate/acks-"+mode, "saturate", s, p.Headline(), nil)
		s.Rate = acksRate
		if !cfg.Quick || mode == "all" {
			p.Dyno("rate/acks-"+mode, "rate", s, p.Headline(), nil)
		}
		addLossCells(p, mode)
	}
	p.AtLeast("throughput, saturated, acks=all vs. acks=1", "throughput", "saturate/acks-all", "saturate/acks-1", 0.7)
	if !cfg.Quick {
		p.AtMost("p99 at a fixed rate, acks=all vs. acks=1", "response_p99", "rate/acks-all", "rate/acks-1", 2)
	}
	p.E.Answer = acksAnswer
	return p.E
}

// addLossCells adds the configurations that count lost records for one acks mode.
func addLossCells(p *scenario.Plan, mode string) {
	kills := acksKills
	if p.Cfg.Quick {
		kills = 1
	}
	s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Acks: mode,
		Rate: acksLossRate}
	spec := p.Spec(s)
	spec.Producers = 1
	spec.Spread = 1
	spec.Probe = -1
	spec.Warmup = 0
	events := map[string]scenario.Events{"kill-leader": scenario.Kills(kills),
		"kill-all": scenario.Whole(syscall.SIGKILL)}
	for _, loss := range acksLosses {
		if p.Cfg.Quick && !slices.Contains(loss.quick, mode) {
			continue
		}
		c := p.Add(lab.Cell{Arm: loss.name + "/acks-" + mode, Block: loss.name,
			Repetitions: p.Cfg.Once(conclusion.PlainReps),
			Params:      scenario.Params(s), NeedsDyno: loss.name != "power",
			Measure: func(ctx context.Context, b *lab.CellEnv) error {
				if loss.name == "power" {
					return scenario.Power(ctx, b, spec, s.Brokers())
				}
				return scenario.MeasureOutage(ctx, b, spec, lab.LoadSpec{},
					func(ctx context.Context, o *scenario.Outage) error {
						err := events[loss.name](ctx, o)
						clear(o.Found) // The recovery times are meaningless with acks=0.
						return err
					})
			}})
		c.Params["event"] = loss.name
		if mode == "all" {
			p.Always("acknowledged records lost at acks=all, "+loss.name, "lost", c.Arm, 0)
		}
	}
}

// acksAnswer summarizes how many records each acks mode lost.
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
