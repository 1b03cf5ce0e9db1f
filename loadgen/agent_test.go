package loadgen_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// agents is a set of agents in the test's process.
type agents struct {
	kill []context.CancelFunc
	errs []error
	wg   sync.WaitGroup
}

func startAgents(t testing.TB, cfg *loadgen.Config, n int) *agents {
	a := &agents{errs: make([]error, n)}
	cfg.Agents = nil
	for i := range n {
		near, far := net.Pipe()
		ctx, kill := context.WithCancel(t.Context())
		a.kill, cfg.Agents = append(a.kill, kill),
			append(cfg.Agents, loadgen.Agent{Name: fmt.Sprint("a", i), Conn: near})
		a.wg.Go(func() { a.errs[i] = loadgen.ServeAgent(ctx, far, func(loadgen.Progress) {}) })
	}
	t.Cleanup(a.wg.Wait)
	return a
}

func TestAgentsGiveOneResult(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*loadgen.Config){
		"open loop":   func(c *loadgen.Config) { c.Rate, c.Producers, c.Consumers, c.VerifyLive = 5000, 4, 2, true },
		"closed loop": func(c *loadgen.Config) { c.ClosedLoop = 5 },
		"groups": func(c *loadgen.Config) {
			c.Groups, c.Consumers, c.VerifyLive, c.Topics, c.Create, c.Delete = 1, 3, true, 2, true, true
			c.Workload.Samples = &loadgen.Samples{Values: [][]byte{[]byte("own")}}
		},
	} {
		simtest.Parallel(t, name, func(t *simtest.T) {
			cfg := loadtest.Records(loadtest.Cluster(t), 1000)
			change(&cfg)
			a := startAgents(t, &cfg, 3)
			r := loadtest.RunClean(t, cfg)
			a.wg.Wait()
			if err := errors.Join(a.errs...); err != nil {
				t.Error(err)
			}
			var acked int64
			for _, agent := range r.Detail.Fleet.Agents {
				if acked += agent.Acked; agent.Acked == 0 || agent.Response == nil {
					t.Errorf("agent %+v", agent)
				}
			}
			if acked != 1000 || r.Detail.Verification.Read != 1000 || r.Histogram("response").TotalCount() != 1000 ||
				cfg.Consumers > 0 && r.Histogram("e2e").TotalCount() != 1000 || r.Detail.Fleet.ClockError <= 0 {
				t.Errorf("the agents have %d records; %+v, %+v", acked, r.Detail.Verification, r.Detail.Fleet)
			}
			var log, text bytes.Buffer
			if err := errors.Join(r.WriteLog(&log), r.WriteText(&text)); err != nil ||
				!strings.Contains(log.String(), "Tag=response") || !strings.Contains(text.String(), "\na2 ") {
				t.Errorf("%v\n%s\n%s", err, &log, &text)
			}
		})
	}
}

// The agent that verifies a partition notices the loss of records that other agents wrote.
func TestAgentsFindLostRecords(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Ends(c, func(int32) int64 { return 0 })
		cfg := loadtest.Records(c, 900)
		cfg.Spread = 1
		startAgents(t, &cfg, 3)
		if r := loadtest.Run(t, cfg); *r.Lost != 900 {
			t.Errorf("%d records lost, want 900", *r.Lost)
		}
	})
}

// If an agent dies, the run fails and names it. The other agents stop, the measurements stay, and the topic is deleted.
func TestKilledAgent(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Config(c)
		cfg.Topic, cfg.Create, cfg.Delete, cfg.Rate, cfg.Duration, cfg.Consumers = "made", true, true, 300, time.Hour, 2
		a := startAgents(t, &cfg, 3)
		cfg.Progress = func(p loadgen.Progress) {
			if p.Acked > 0 {
				a.kill[1]()
			}
		}
		r, err := loadgen.Run(t.Context(), cfg)
		a.wg.Wait()
		if !errors.Is(err, loadgen.ErrAgent) || !strings.Contains(err.Error(), "a1") || r == nil {
			t.Fatalf("%v, %v", r, err)
		}
		if f := r.Detail.Fleet.Agents; r.Acked == 0 || r.Lost != nil || r.Detail.Failure == "" ||
			r.Detail.Interrupted ||
			f[1].Failure == "" || f[0].Failure != "" || a.errs[0] != nil || c.TopicInfo("made") != nil {
			t.Errorf("%+v, %+v, %v", r.Detail, f, a.errs)
		}
	})
}

func TestAgentLostBeforeTheStart(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Config(c)
		cfg.Topic, cfg.Create, cfg.Delete = "made", true, true
		a := startAgents(t, &cfg, 2)
		loadtest.Watch(c, kmsg.InitProducerID, func(kmsg.Request) { a.kill[0]() })
		if _, err := loadgen.Run(t.Context(), cfg); !errors.Is(err, loadgen.ErrAgent) || c.TopicInfo("made") != nil {
			t.Errorf("%v, topic %v", err, c.TopicInfo("made"))
		}
	})
}

func TestInterruptedAgentsAreVerified(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Config(loadtest.Cluster(t))
		cfg.Rate = 300
		startAgents(t, &cfg, 2)
		loadtest.CheckClean(t, runUntil(t, cfg, func(p loadgen.Progress) bool { return p.Acked > 0 }))
	})
}

// The agents log in with the coordinator's password.
func TestAgentsGetTheSecrets(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Records(loadtest.Cluster(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "ann", "s3cret")), 20)
		cfg.SASL = loadgen.SASLConfig{Mechanism: "PLAIN", User: "ann", PassFile: filepath.Join(t.TempDir(), "pass")}
		if err := os.WriteFile(cfg.SASL.PassFile, []byte("s3cret"), 0o600); err != nil {
			t.Fatal(err)
		}
		startAgents(t, &cfg, 2)
		loadtest.RunClean(t, cfg)
	})
}
