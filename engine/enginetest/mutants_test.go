//go:build mutants

package enginetest

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"

	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// Parts of scenarios. A scenario is a list of transcript commands, separated by semicolons.
const (
	lead     = "elect node=1; propose node=1 producer=1000 seq=0 value=a;"
	cutOff   = "partition a=1 b=2,3;"
	deafen   = "cut from=2 to=1; cut from=3 to=1;"
	replace  = "suspect node=2,3 of=1; elect node=2;"
	lease    = "outlast-promise;" + lead + "read-index node=1;"
	slowCopy = lead + "hold node=2; propose node=1 value=b"
	snapshot = lead + `crash node=3; propose node=1 value=b; to-files node=1,2; delete node=1 offset=2;
		to-files node=1,2; retain; propose node=1 value=c; propose node=1 value=d; restart node=3; tick n=2 node=1`
)

var (
	fillSegments = strings.Repeat("propose node=1 value=b fill=6000;", 30)

	leasing = Config{VotePromise: leasePromise}
	filing  = Config{Files: true, SegmentBytes: 64 << 10}
)

// mutants lists the deliberate bugs. Each has a scenario that exposes it, and a part of the violation's text.
var mutants = []struct {
	name      string
	violation string
	cfg       Config
	scenario  string
}{
	{"early-ack", "is not committed at that offset", Config{},
		lead + cutOff + "propose node=1 value=b"},
	{"no-vote", "has two leaders", Config{},
		"partition a=1 b=2; hold node=3; elect node=1; pass node=3; crash node=3; restart; release; elect node=2"},
	{"index-only", "is not committed at that offset", Config{},
		lead + cutOff + "propose node=1 value=b;" + replace + "heal; tick n=4 node=2; transfer from=2 to=1"},
	{"reuse-read", "stale linearizable read", Config{},
		lead + cutOff + "read-index node=1; heal; propose node=1 value=b;" + cutOff +
			"read-index node=1; tick n=5 node=1; heal; tick n=2 node=1"},
	{"early-lead", "but is applied at offset", Config{},
		lead + deafen + "propose node=1 value=b; crash node=1; hold node=3;" + replace +
			"pass node=3; propose node=2 value=c; release"},
	{"keep-producers", "has epoch 0 and sequence 2", Config{},
		lead + cutOff + "propose node=1 producer=1000 seq=1 value=b;" + replace +
			"propose node=2 value=c; heal; tick n=4 node=2; transfer from=2 to=1;" +
			"propose node=1 producer=1000 seq=2 value=b"},
	{"no-sync", "failed to start", Config{}, lead + fillSegments + "power-cut; restart"},
	{"empty-restore", "have different state", filing, snapshot},
	{"snap-high", "wrong high watermark", filing, snapshot},
	{"not-shared", "shared segments are missing", filing,
		lead + fillSegments + "reclaim; read node=1"},
	{"skip-live", "the read from offset 0 failed", filing,
		lead + fillSegments + "reclaim; read node=1"},
	{"learner-votes", "defines the membership", Config{Nodes: 4}, lead + "learner node=4"},
	{"early-promote", "entries behind commit index", Config{Nodes: 4, Lag: 1},
		lead + "partition a=1 b=4; learner node=4; step n=2"},
	{"quiet-lag", "stops the heartbeats", Config{Replica: replica.Config{QuietTicks: 2}},
		slowCopy + "; tick n=6 node=1"},
	{"copies-sent", "3 copies required", Config{MinInsync: 3}, slowCopy},
	{"few-copies", "3 copies required", Config{MinInsync: 3}, slowCopy},
	{"one-site", "fewer than MinSites", Config{MinSites: 2}, slowCopy},
	{"long-lease", "stale linearizable read", leasing,
		lease + cutOff + "outlast-promise;" + replace + "read-index node=1"},
	{"lease-kept", "stale linearizable read", leasing,
		lease + deafen + "transfer from=1 to=2; read-index node=1"},
	{"vote-in-lease", "stale linearizable read", leasing,
		lease + cutOff + replace + "read-index node=1"},
	// Node 1 forgets that the removal of node 2 is committed, and only node 2 has the last entry.
	{"no-removal-notice", "did not converge", Config{Nodes: 2},
		lead + "move nodes=1; hold node=1; step; propose node=1 value=b; pass node=1; crash node=1"},
}

// TestSimMutants checks that each scenario causes the expected violation with its mutant, and no violation without the
// mutant. Neither result may depend on the seed.
func TestSimMutants(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			defer mutant.Set("")
			for _, m.cfg.Seed = range seeds(2) {
				for _, name := range []string{"", m.name} {
					if err := mutant.Set(name); err != nil {
						t.Fatal(err)
					}
					switch got := firstViolation(t, m.cfg, m.scenario); {
					case name == "" && got != "":
						t.Errorf("seed %d fails without the mutant: %s", m.cfg.Seed, got)
					case name != "" && !strings.Contains(got, m.violation):
						t.Errorf("seed %d: the first violation is %q, want %q", m.cfg.Seed, got, m.violation)
					}
				}
			}
		})
	}
}

// firstViolation runs a scenario, lets the cluster converge, and checks its logs. It returns "" if all is well.
func firstViolation(t *testing.T, cfg Config, scenario string) (first string) {
	cryptotest.SetGlobalRandom(t, cfg.Seed)
	synctest.Test(t, func(t *testing.T) {
		s := &transcript{t: t, c: New(cfg)}
		defer s.c.Close()
		for line := range strings.SplitSeq(strings.TrimSuffix(scenario, ";"), ";") {
			if len(s.c.Violations()) == 0 {
				s.execute(strings.TrimSpace(line))
			}
		}
		if len(s.c.Violations()) == 0 {
			if err := s.c.Rest(400, func() bool { return true }); err != nil {
				s.c.Violation("%v", err)
			} else {
				end := &Sim{c: s.c, cfg: SimConfig{Partitions: 1}, rng: rand.New(rand.NewPCG(cfg.Seed, 0)),
					producers: []*producer{{wait: replica.WaitCommit}}}
				end.verifyLogs()
			}
		}
		if v := s.c.Violations(); len(v) > 0 {
			first = v[0]
		}
	})
	return first
}

// execute runs one command of a scenario, and stabilizes the cluster.
func (s *transcript) execute(line string) {
	name, args, err := datadriven.ParseLine(line)
	if err != nil {
		s.t.Fatal(err)
	}
	s.d = &datadriven.TestData{Pos: line, Cmd: name, CmdArgs: args}
	switch name {
	case "outlast-promise":
		s.c.Advance(leasePromise + 20*time.Millisecond)
	case "reclaim":
		s.c.ShareSegments()
		s.node().Reclaim()
	default:
		commands[name](s)
	}
	s.seeAll()
}
