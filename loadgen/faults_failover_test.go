package loadgen_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"dyno/internal/dialer"
	"dyno/internal/simtest"
	"dyno/internal/sleep"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

type brokerState int

const (
	serving brokerState = iota
	frozen              // the broker accepts connections, and answers nothing
	killed
	cutOff // the network loses all packets of the broker
)

// failingCluster has three brokers that can fail. Broker 0 leads partitions 0 and 3.
type failingCluster struct {
	*kfake.Cluster
	t *simtest.T

	mu     sync.Mutex
	states map[string]brokerState
	conns  map[string][]net.Conn
}

func newFailingCluster(t *simtest.T) *failingCluster {
	c := &failingCluster{Cluster: loadtest.Cluster(t, kfake.NumBrokers(3)), t: t, states: map[string]brokerState{},
		conns: map[string][]net.Conn{}}
	for partition := range int32(4) {
		c.lead(partition%3, partition)
	}
	return c
}

func (c *failingCluster) lead(broker int32, partitions ...int32) {
	for _, partition := range partitions {
		if err := c.MoveTopicPartition("t", partition, broker); err != nil {
			c.t.Error(err)
		}
	}
}

// set changes the state of a broker. The connections of a frozen broker lose requests, so they end with the freeze.
func (c *failingCluster) set(broker int32, state brokerState) {
	address := c.ListenAddrs()[broker]
	c.mu.Lock()
	defer c.mu.Unlock()
	if state == killed || c.states[address] == frozen || c.states[address] == cutOff {
		for _, conn := range c.conns[address] {
			_ = conn.Close()
		}
	}
	c.states[address] = state
}

func (c *failingCluster) state(address string) brokerState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.states[address]
}

func (c *failingCluster) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if c.state(address) == killed {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	if c.state(address) == cutOff {
		return nil, dialUnreachable(ctx, network)
	}
	conn, err := c.t.Net.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conns[address] = append(c.conns[address], conn)
	return failingConn{conn, c, address}, nil
}

// dialUnreachable fails as Linux does after 3 s without an answer to ARP. A socket's deadline expires just before the
// deadline of its context.
func dialUnreachable(ctx context.Context, network string) error {
	wait, cause := 3*time.Second, error(syscall.EHOSTUNREACH)
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait {
		wait, cause = time.Until(deadline)-time.Microsecond, os.ErrDeadlineExceeded
	}
	sleep.For(ctx, wait)
	return &net.OpError{Op: "dial", Net: network, Err: cause}
}

type failingConn struct {
	net.Conn
	cluster *failingCluster
	address string
}

func (c failingConn) Write(p []byte) (int, error) {
	if state := c.cluster.state(c.address); state == frozen || state == cutOff {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

const failoverTime = 1500 * time.Millisecond

// failover returns a fault at 3 s, after which broker 1 takes over from broker 0. Broker 0 returns after the given
// time, or never if that is 0.
func (c *failingCluster) failover(state brokerState, away time.Duration) loadgen.Fault {
	return loadgen.Fault{At: 3 * time.Second, Text: "fail", Run: func(ctx context.Context) (string, error) {
		c.set(0, state)
		sleep.For(ctx, failoverTime)
		c.lead(1, 0, 3)
		if away > 0 && sleep.For(ctx, away-failoverTime) {
			c.set(0, serving)
		}
		return "", nil
	}}
}

func (c *failingCluster) config(length time.Duration, faults ...loadgen.Fault) loadgen.Config {
	cfg := loadtest.Config(c.Cluster)
	cfg.Rate, cfg.Duration, cfg.Producers, cfg.Faults = 200, length, 1, faults
	cfg.Workload.Size.Fixed = 64
	return cfg
}

func (c *failingCluster) run(cfg loadgen.Config) *loadgen.Result {
	c.t.Helper()
	r, err := loadgen.Run(dialer.With(c.t.Context(), c.dial), cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

func near(got *time.Duration, want, tolerance time.Duration) bool {
	return got != nil && (*got-want).Abs() <= tolerance
}

// The clients wait for one request timeout, as Java's do, and the outage does not include that wait.
func TestFrozenLeader(t *testing.T) {
	for _, timeout := range []time.Duration{4 * time.Second, 10 * time.Second} {
		simtest.Parallel(t, fmt.Sprint(timeout), func(t *simtest.T) {
			c := newFailingCluster(t)
			cfg := c.config(25*time.Second, c.failover(frozen, 17*time.Second))
			cfg.Client.RequestTimeout = timeout
			r := c.run(cfg)
			loadtest.CheckClean(t, r)
			f := r.Detail.Faults[0]
			if !near(f.Outage, failoverTime, 200*time.Millisecond) || !near(f.ClientOutage, timeout, timeout/5) ||
				f.ClientDelay != fmt.Sprint("request.timeout.ms=", timeout.Milliseconds()) || f.OutageCutOff {
				t.Errorf("the outage is %v, and %v for the clients: %+v", f.Outage, f.ClientOutage, f)
			}
			if !near(f.InSync, 17*time.Second, time.Second) {
				t.Errorf("all replicas were in sync after %v: %s", f.InSync, f.NotInSync)
			}
		})
	}
}

// A run that knows only the killed broker verifies its records through the others. Its replicas are never in sync.
func TestKilledSeed(t *testing.T) {
	simtest.Parallel(t, "", func(t *simtest.T) {
		c := newFailingCluster(t)
		cfg := c.config(10*time.Second, c.failover(killed, 0))
		cfg.Brokers = cfg.Brokers[:1]
		r := c.run(cfg)
		loadtest.CheckClean(t, r)
		f := r.Detail.Faults[0]
		if !near(f.Outage, failoverTime, 200*time.Millisecond) || f.ClientDelay != "" || f.Recovery == nil {
			t.Errorf("the outage is %v: %+v", f.Outage, f)
		}
		if slow := r.Detail.Breakdown.Outliers(); len(slow) != 1 || !strings.Contains(slow[0], "was down") {
			t.Errorf("the outliers are %q", slow)
		}
		last := r.Detail.Replicas[len(r.Detail.Replicas)-1]
		if f.InSync != nil || !strings.Contains(f.NotInSync, "not in sync") ||
			last.Unsafe == 0 || last.Leaders[1] != 3 {
			t.Errorf("all replicas were in sync after %v (%s), and the last step is %+v", f.InSync, f.NotInSync, last)
		}
	})
}

// The metadata can name a new leader that does not take writes yet. That time is no delay of the client.
func TestNewLeaderRefuses(t *testing.T) {
	simtest.Parallel(t, "", func(t *simtest.T) {
		c := newFailingCluster(t)
		fail := func(ctx context.Context) (string, error) {
			c.set(0, killed)
			c.set(1, killed)
			c.lead(1, 0, 3)
			sleep.For(ctx, 5*time.Second)
			c.set(1, serving)
			return "", nil
		}
		c.lead(2, 1)
		f := c.run(c.config(12*time.Second, loadgen.Fault{At: 3 * time.Second, Run: fail})).Detail.Faults[0]
		if !near(f.Outage, 5*time.Second, 200*time.Millisecond) || f.ClientDelay != "" {
			t.Errorf("the outage is %v: %+v", f.Outage, f)
		}
	})
}

// An outage that only the undo command ends is a lower bound.
func TestOutageWithoutAnEnd(t *testing.T) {
	simtest.Parallel(t, "", func(t *simtest.T) {
		c := newFailingCluster(t)
		set := func(state brokerState) func(context.Context) (string, error) {
			return func(context.Context) (string, error) {
				c.set(0, state)
				return "", nil
			}
		}
		cfg := c.config(8*time.Second, loadgen.Fault{At: 3 * time.Second, Run: set(frozen)})
		cfg.Undo = []loadgen.Fault{{Run: set(serving)}}
		if f := c.run(cfg).Detail.Faults[0]; !f.OutageCutOff || !f.ClientOutageCutOff || f.InSync != nil {
			t.Errorf("%+v", f)
		}
	})
}

// Each command of a rolling restart waits until the broker before it has returned, and is told the leader.
func TestRollingRestart(t *testing.T) {
	for _, agents := range []int{0, 1} {
		simtest.Parallel(t, fmt.Sprint(agents, " agents"), func(t *simtest.T) {
			const delay, away = 3 * time.Second, 4 * time.Second // a command returns before its broker stops
			c := newFailingCluster(t)
			var side sync.WaitGroup
			defer side.Wait()
			restart := func(broker int32) loadgen.Fault {
				return loadgen.Fault{At: 2 * time.Second, AfterSync: broker > 0, Text: "restart $DYNO_LEADER",
					Run: func(context.Context) (string, error) {
						side.Go(func() {
							sleep.For(t.Context(), delay)
							c.set(broker, killed)
							sleep.For(t.Context(), away)
							c.set(broker, serving)
						})
						return "", nil
					}}
			}
			cfg := c.config(40*time.Second, restart(1), restart(0), restart(2))
			for range agents {
				own, far := net.Pipe()
				cfg.Agents = append(cfg.Agents, loadgen.Agent{Name: "a", Conn: own})
				side.Go(func() { _ = loadgen.ServeAgent(dialer.With(t.Context(), c.dial), far, nil) })
			}
			var free time.Duration
			for _, f := range c.run(cfg).Detail.Faults {
				if !f.Ran || f.At < free+2*time.Second || f.Roles != "DYNO_LEADER=0" ||
					!near(f.Outage, away, 200*time.Millisecond) || !near(f.InSync, delay+away, time.Second) {
					t.Errorf("the broker before has returned at %v; outage %v, in sync after %v: %+v", free, f.Outage,
						f.InSync, f)
				}
				free = f.At + delay + away
			}
		})
	}
}

// The user's delivery timeout also fails the records that are in flight.
func TestDeliveryTimeout(t *testing.T) {
	simtest.Parallel(t, "", func(t *simtest.T) {
		c := newFailingCluster(t)
		freeze := func(ctx context.Context) (string, error) {
			c.set(0, frozen)
			sleep.For(ctx, 8*time.Second)
			c.set(0, serving)
			return "", nil
		}
		cfg := c.config(15*time.Second, loadgen.Fault{At: time.Second, Run: freeze})
		cfg.Client.DeliveryTimeout = 2 * time.Second
		r := c.run(cfg)
		if r.Unknown == 0 || r.Violation() != "" || time.Duration(r.Service.Max) > 5*time.Second {
			t.Errorf("%d records have failed, and the slowest took %v: %s", r.Unknown, time.Duration(r.Service.Max),
				r.Violation())
		}
	})
}

// A load that is always slow has recovered at once from a command that does nothing. Its linger is not the cluster's.
func TestLongLinger(t *testing.T) {
	simtest.Parallel(t, "", func(t *simtest.T) {
		c := newFailingCluster(t)
		nothing := func(context.Context) (string, error) { return "", nil }
		cfg := c.config(20*time.Second, loadgen.Fault{At: 8 * time.Second, Run: nothing})
		cfg.Linger, cfg.Producers, cfg.Profile.Arrivals = time.Second, 20, loadgen.Poisson
		r := c.run(cfg)
		if f := r.Detail.Faults[0]; f.Before == nil || !near(f.Recovery, 0, 0) || !near(f.InSync, 0, 0) {
			t.Errorf("the recovery is %v: %+v", f.Recovery, f)
		}
		inBatch, atCluster := time.Duration(r.Detail.InBatch.P50), time.Duration(r.Detail.AtCluster.P99)
		if inBatch < 300*time.Millisecond || atCluster > 20*time.Millisecond {
			t.Errorf("the p50 in the batch is %v, and the p99 at the cluster %v", inBatch, atCluster)
		}
	})
}

func TestSlowConsumersAreTheBottleneck(t *testing.T) {
	simtest.Parallel(t, "", func(t *simtest.T) {
		c := newFailingCluster(t)
		cfg := c.config(5 * time.Second)
		cfg.Consumers, cfg.Client.ProcessingTime = 1, 40*time.Millisecond
		if r := c.run(cfg); r.Saturated != loadgen.BottleneckConsumers {
			t.Errorf("the bottleneck is %s", r.Saturated)
		}
	})
}

// The clients must not add the timeouts of new connections to the request's timeout.
func TestCutOffLeader(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		c := newFailingCluster(t)
		cfg := c.config(25*time.Second, c.failover(cutOff, 20*time.Second))
		cfg.Producers = 6
		f := c.run(cfg).Detail.Faults[0]
		if !near(f.Outage, failoverTime, 250*time.Millisecond) || !near(f.ClientOutage, 10*time.Second, time.Second) {
			t.Errorf("outage %v, for the clients %v", f.Outage, f.ClientOutage)
		}
	})
}
