package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/kube"
	"dyno/bench/paired"
	"dyno/internal/proc"
	"dyno/loadgen"
)

// deployment runs the brokers of two images. It is a kube.Deployment, except in tests.
type deployment interface {
	Start(context.Context) ([2][]kube.Broker, error)
	StartAgents(ctx context.Context, count int) (machines map[string]string, _ error)
	CPU(context.Context, kube.Broker) float64
	Commit(context.Context, kube.Broker) (string, error)
	Check(context.Context) error
	Stop(context.Context) error
	Close()
}

// openDeployment is replaced by tests.
var openDeployment = func(cfg kube.Config, warn func(string)) (deployment, error) { return kube.Open(cfg, warn) }

const (
	// imageWarmup is the default length of the load that each start of the brokers gets before it is measured.
	imageWarmup = 3 * time.Second
	// podsStartTime is about the time that it takes to replace the pods.
	podsStartTime = 25 * time.Second
	// imageTime ends an undecided comparison. The rest of 20 minutes is left for pulls and for slow starts.
	imageTime = 12 * time.Minute
	// reportDelay is how long Kubernetes takes to report the exit of a container.
	reportDelay = 2 * time.Second
)

// imageRuns performs the runs of a comparison of images. The brokers of both images run side by side, and get the load
// in turns. They are replaced whenever the rule asks for fresh brokers, so that the luck of one start cannot decide.
type imageRuns struct {
	*clusterRuns
	plan    *paired.Plan
	pods    deployment
	brokers [2][]kube.Broker
	marks   [2][]float64 // the CPU seconds of each broker at the start of the current window, or nil between windows
}

func (m *imageRuns) open(ctx context.Context) (err error) {
	pods, err := openDeployment(m.req.Images, m.lab.Warn)
	if err != nil {
		return err
	}
	m.pods = pods
	m.pause = max(m.req.Pause, 0)
	m.cpu = m.readCPU
	if err := m.start(ctx); err != nil {
		return err
	}
	m.described.Settings = anybroker.CompareSettings(m.clusters[0].Settings(ctx), m.clusters[1].Settings(ctx))
	m.lab.Progress.Say("agents", "start", "")
	if _, err := pods.StartAgents(ctx, m.load.Agents); err != nil {
		return err
	}
	if err := m.awaitAgents(ctx); err != nil {
		return err
	}
	m.machines, err = pods.StartAgents(ctx, m.load.Agents) // a pod may have been replaced before its agent joined
	return err
}

// start replaces the brokers of both images, and creates the topics.
func (m *imageRuns) start(ctx context.Context) (err error) {
	m.disconnect()
	m.lab.Progress.Say("A and B", "start", "")
	if m.brokers, err = m.pods.Start(ctx); err != nil {
		return err
	}
	for i, side := range sides {
		cluster, commit, err := m.connect(ctx, m.brokers[i])
		if err != nil {
			return fmt.Errorf("image %s: %w", letters[side], err)
		}
		m.clusters = append(m.clusters, cluster)
		cfg := m.load.Config
		cfg.Topic = cmp.Or(cfg.Topic, newTopicName())
		if err := cluster.CreateTopics(ctx, cfg); err != nil {
			return cmp.Or(m.pods.Check(ctx), fmt.Errorf("image %s: %w", letters[side], err))
		}
		var digests, machines []string
		for _, b := range m.brokers[i] {
			digests, machines = append(digests, b.Digest), append(machines, b.Machine)
		}
		if err := m.described.Images[i].Started(digests, machines, commit); err != nil {
			return fmt.Errorf("image %s: %w", letters[side], err)
		}
	}
	return nil
}

// connect waits until the brokers have formed a cluster, and their probes answer.
func (m *imageRuns) connect(ctx context.Context, all []kube.Broker) (_ *anybroker.Cluster, commit string, _ error) {
	var e anybroker.Endpoint
	for _, b := range all {
		e.Brokers = append(e.Brokers, b.Address)
	}
	for limit := time.Now().Add(m.req.Images.Timeout); ; {
		cluster, err := anybroker.ConnectToAll(ctx, e)
		for i := 0; err == nil && i < len(all); i++ {
			if commit, err = m.pods.Commit(ctx, all[i]); err != nil {
				cluster.Close()
			}
		}
		if err == nil {
			return cluster, commit, nil
		} else if time.Now().After(limit) {
			return nil, "", fmt.Errorf("the brokers are not ready after %v (--agents-timeout): %w",
				m.req.Images.Timeout, err)
		} else if err := cmp.Or(m.pods.Check(ctx), proc.Sleep(ctx, 500*time.Millisecond)); err != nil {
			return nil, "", err
		}
	}
}

func (m *imageRuns) disconnect() {
	for _, cluster := range m.clusters {
		cluster.Close()
	}
	m.clusters = nil
}

// settle warms up the brokers of a new start.
func (m *imageRuns) settle(ctx context.Context) error {
	for i := 0; m.req.Settle > 0 && i < len(sides); i++ {
		if err := m.warmUp(ctx, sides[i]); err != nil {
			return m.blame(ctx, err)
		}
	}
	return nil
}

// warmUp loads one side. Without a fixed rate, the first warm-up also measures the capacity of the agents, because
// agents that limit both images would make them look equal.
func (m *imageRuns) warmUp(ctx context.Context, side paired.Side) error {
	const attempts = 3 // an agent's DNS may not know the new pods yet
	cfg := m.cluster(side).Config
	cfg.Duration = max(m.req.Settle, cfg.Duration)
	if cfg.Rate == 0 && cfg.Capacity == 0 {
		cfg.ProbeDuration = 0
	}
	for attempt := 1; ; attempt++ {
		out, r, err := m.run(ctx, letters[side]+", warm-up", side, cfg)
		switch {
		case err != nil:
			return err
		case r != nil && r.Acked > 0:
			for _, c := range []*loadgen.Config{&m.load.Config, &m.clusters[0].Config, &m.clusters[1].Config} {
				c.Capacity = r.Detail.Capacity
			}
			return nil
		case attempt == attempts:
			return unmeasurable("image %s could not be loaded: %s", letters[side], out.Problem)
		}
	}
}

// Link replaces the brokers before a block that needs fresh brokers.
func (m *imageRuns) Link(ctx context.Context, s paired.Slot, a paired.Assignment) (map[paired.Side]string, error) {
	if s.Number > 0 && m.plan.Rule.Start(s.Number) == s.Number {
		err := m.pods.Check(ctx)
		if err == nil {
			err = m.start(ctx)
		}
		if err != nil {
			return nil, unmeasurable("%v", err)
		} else if err := m.settle(ctx); err != nil {
			return nil, err
		}
	}
	return m.sequence.Link(ctx, s, a)
}

func (m *imageRuns) measure(ctx context.Context, t paired.Turn, side paired.Side) (paired.Outcome, error) {
	m.marks = [2][]float64{}
	out, err := m.clusterRuns.measure(ctx, t, side)
	if err != nil || out.Status != paired.OK {
		err = m.blame(ctx, err)
	}
	return out, err
}

// blame replaces the error of a run with the end of a pod, if a pod has ended. Records that were lost together with an
// evicted pod are no fault of the image.
func (m *imageRuns) blame(ctx context.Context, err error) error {
	if err != nil && ctx.Err() == nil {
		_ = proc.Sleep(ctx, reportDelay)
	}
	if ended := m.pods.Check(ctx); ended != nil {
		if end, ok := errors.AsType[earlyEnd](err); ok && end.Broken != "" {
			return unmeasurable("%v; after that, %s", ended, end.Broken)
		}
		return unmeasurable("%v", ended)
	}
	return err
}

// readCPU returns the CPU seconds that the brokers of a side have used. A run calls it at both ends of its window.
func (m *imageRuns) readCPU(ctx context.Context, side paired.Side) (sum float64) {
	i := slices.Index(sides[:], side)
	now := make([]float64, len(m.brokers[i]))
	var wg sync.WaitGroup
	for n, b := range m.brokers[i] {
		wg.Go(func() { now[n] = m.pods.CPU(ctx, b) })
	}
	wg.Wait()
	for n, b := range m.brokers[i] {
		sum += now[n]
		if m.marks[i] != nil && now[n] >= m.marks[i][n] {
			m.described.Images[i].Broker(n+1, b.Machine).CPUSeconds += now[n] - m.marks[i][n]
		}
	}
	if m.marks[i] == nil {
		m.marks[i] = now
	} else {
		m.marks[i] = nil
	}
	return sum
}

// confirm withdraws a verdict if a pod has ended unnoticed, as a broker of the idle image can in the last run.
func (m *imageRuns) confirm(ctx context.Context) error {
	if ended := m.pods.Check(ctx); ended != nil {
		return unmeasurable("%v", ended)
	}
	return nil
}

// close deletes the brokers' pods. The removal command may already have taken the right to do so, but Kubernetes then
// removes the pods together with the coordinator's pod.
func (m *imageRuns) close(ctx context.Context) error {
	m.disconnect()
	if m.pods == nil {
		return nil
	}
	defer m.pods.Close()
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := m.pods.Stop(limited); err != nil && ctx.Err() == nil {
		m.lab.Warn(err.Error())
	}
	return nil
}

// startTime estimates how long it takes to replace the brokers of both images, and to warm them up.
func (c *Clusters) startTime() time.Duration {
	return podsStartTime + 2*max(cmp.Or(c.Settle, imageWarmup), 0)
}

// prepareImages turns a comparison of clusters into a comparison of images.
func prepareImages(req *Clusters, load *anybroker.Load) *conclusion.Clusters {
	req.Settle = cmp.Or(req.Settle, imageWarmup)
	load.Lane, load.Facts["nodes"] = anybroker.LaneImages, req.Images.Nodes
	load.Facts["start_warmup_s"] = max(req.Settle, 0).Seconds()
	return &conclusion.Clusters{A: req.Images.A, B: req.Images.B, Images: make([]conclusion.Image, len(sides))}
}
