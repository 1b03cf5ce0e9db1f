package kube

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"dyno/bench/internal/process"
	"dyno/internal/proc"
)

// The manifest of package fleet sets the first five variables, and Kubernetes sets the address of the API server.
const (
	envJob        = "DYNO_JOB"
	envJobImage   = "DYNO_JOB_IMAGE"
	envAccount    = "DYNO_JOB_ACCOUNT"
	envPodName    = "DYNO_POD_NAME"
	envPodUID     = "DYNO_POD_UID"
	envServer     = "KUBERNETES_SERVICE_HOST"
	envServerPort = "KUBERNETES_SERVICE_PORT"
	envIP         = "DYNO_IP"
)

const (
	pollEvery = 500 * time.Millisecond
	nodesMax  = 99
)

// Config describes the brokers of a comparison of two images. A zero field selects the default.
type Config struct {
	A, B string // the images; required
	// Template is the path of a file with the manifest of a broker's pod. The default runs dyno.
	Template string
	Nodes    int // brokers of each image; default 3
	// ShareMachines lets all brokers and agents run on the same machines.
	ShareMachines bool
	// Timeout limits each wait for pods, and for their brokers. The default is 5 min.
	Timeout time.Duration
}

// Prepare fills in the defaults, and checks the images and the template. Error: ErrUsage.
func (c *Config) Prepare() error {
	c.Nodes = cmp.Or(c.Nodes, process.DefaultNodes)
	c.Timeout = cmp.Or(c.Timeout, 5*time.Minute)
	for _, image := range []string{c.A, c.B} {
		if image == "" || strings.ContainsFunc(image, func(r rune) bool { return r <= ' ' || r >= unicode.MaxASCII }) {
			return fmt.Errorf("%w: invalid image %q: want both --a-image and --b-image, with names such as "+
				"example.com/dyno:1", process.ErrUsage, image)
		}
	}
	if c.Nodes < 1 || c.Nodes > nodesMax {
		return fmt.Errorf("%w: %d nodes: want 1 to %d", process.ErrUsage, c.Nodes, nodesMax)
	}
	if _, err := readTemplate(c.Template); err != nil {
		return fmt.Errorf("%w: pod template %s: %w", process.ErrUsage, c.Template, err)
	}
	return nil
}

// job identifies the Job of the coordinator, and its pod.
type job struct {
	name, image, podName, podUID string
	account                      string // the service account that the user has named for all pods, if any
}

func (j *job) subdomain() string { return j.name + "-brokers" }
func (j *job) selector(role string) string {
	return labelJob + "=" + j.name + "," + labelRole + "=" + role
}

// Broker is a running broker.
type Broker struct {
	Address string // host:port for Kafka clients
	Machine string // the name of its Kubernetes node
	Digest  string // of its image

	pod, ip string
}

// Deployment owns the brokers' pods. It is not safe for concurrent use.
type Deployment struct {
	cfg      Config
	job      job
	api      *api
	probes   *http.Client
	template *template
	warn     func(string)

	starts    int
	attempts  int // to place the pods, over all starts
	placement placement
	brokers   []watched // the pods of the latest Start, pair by pair
	agents    []watched // set by StartAgents
}

// watched is a pod that must keep running.
type watched struct{ name, title string }

// Open returns the deployment for a prepared Config. The callback receives the reasons why pods are late. The caller
// must call Close. Open returns ErrUsage unless this process is the coordinator of a manifest.
func Open(cfg Config, warn func(string)) (_ *Deployment, err error) {
	d := &Deployment{cfg: cfg, warn: warn, probes: &http.Client{Transport: &http.Transport{}},
		job: job{os.Getenv(envJob), os.Getenv(envJobImage), os.Getenv(envPodName), os.Getenv(envPodUID),
			os.Getenv(envAccount)}}
	if d.job.name == "" {
		return nil, fmt.Errorf("%w: images are compared on Kubernetes: add --agents N --kubernetes", process.ErrUsage)
	}
	if d.template, err = readTemplate(cfg.Template); err == nil {
		d.api, err = ownAPI(cfg.Timeout, warn)
	}
	return d, err
}

// Close closes the connections. It does not stop the brokers.
func (d *Deployment) Close() {
	d.probes.CloseIdleConnections()
	d.api.client.CloseIdleConnections()
}

// Start replaces the brokers of both images with new pods that have no data, and waits until their containers run. It
// returns the brokers of A and of B, by node. The caller must call Stop even after an error.
func (d *Deployment) Start(ctx context.Context) (sides [2][]Broker, err error) {
	if err := d.Stop(ctx); err != nil {
		return sides, err
	}
	d.starts++
	deadline := d.deadline()
	for {
		sides, err = d.place(ctx, deadline)
		if !errors.Is(err, errPlaceAgain) {
			return sides, err
		}
		d.warn(err.Error())
		// All pods are replaced, because the running brokers may already know a broker that must move.
		if err := d.Stop(ctx); err != nil {
			return sides, err
		}
	}
}

func (d *Deployment) deadline() time.Time { return time.Now().Add(d.cfg.Timeout) }

// place creates the pods of both images, and waits until their containers run. Error: errPlaceAgain.
func (d *Deployment) place(ctx context.Context, deadline time.Time) (sides [2][]Broker, _ error) {
	d.attempts++
	// Each attempt has new host names, because DNS may still cache the old addresses.
	instances := [2]instance{{side: "a", image: d.cfg.A}, {side: "b", image: d.cfg.B}}
	for s := range instances {
		i := &instances[s]
		i.cluster, sides[s] = rand.Text()[:22], make([]Broker, d.cfg.Nodes) // Kafka wants an id of 22 characters
		for n := range d.cfg.Nodes {
			i.hosts = append(i.hosts, fmt.Sprintf("%s%d-%d.%s", i.side, n+1, d.attempts, d.job.subdomain()))
		}
	}
	for n := range d.cfg.Nodes {
		for turn := range instances {
			s := (turn + d.starts) % 2 // neither image is always the first
			i := &instances[s]
			i.node = n + 1
			w := watched{d.job.name + "-" + i.name(), fmt.Sprintf("broker %d of %c (%s)", i.node, 'A'+s, i.image)}
			manifest := d.template.render(&d.job, i, d.cfg.ShareMachines, d.placement.crowded)
			if err := d.api.createPod(ctx, w.name, manifest); err != nil {
				return sides, fmt.Errorf("failed to create the pod of %s: %w%s", w.title, err, remedyFor(err.Error()))
			}
			d.brokers = append(d.brokers, w)
			sides[s][n] = Broker{Address: i.hosts[n] + ":" + kafkaPort, pod: w.name}
		}
	}
	pods, err := d.await(ctx, roleBroker, deadline, d.brokersRun)
	for n := 0; err == nil && n < d.cfg.Nodes; n++ {
		for _, side := range sides {
			p := named(pods, side[n].pod)
			side[n].Machine, side[n].ip = p.Spec.NodeName, p.Status.PodIP
			side[n].Digest = p.digest(d.template.broker.Name)
		}
		a, b := sides[0][n].Machine, sides[1][n].Machine
		if a != b {
			err = fmt.Errorf("broker %d runs on machine %s for A, but on %s for B", n+1, a, b)
		}
	}
	return sides, err
}

func named(pods []pod, name string) *pod {
	if at := slices.IndexFunc(pods, func(p pod) bool { return p.Metadata.Name == name }); at >= 0 {
		return &pods[at]
	}
	return nil
}

// brokersRun is the condition of await for the brokers.
func (d *Deployment) brokersRun(ctx context.Context, pods []pod) (w waiting, err error) {
	if err := d.lost(ctx, pods, d.brokers); err != nil {
		return w, err
	}
	for _, b := range d.brokers {
		if p := named(pods, b.name); !p.running() {
			w.consider(b.title, p)
		}
	}
	var pairs [][2]*pod
	for pair := range slices.Chunk(d.brokers, 2) {
		pairs = append(pairs, [2]*pod{named(pods, pair[0].name), named(pods, pair[1].name)})
	}
	return w, d.placement.review(pairs, time.Now())
}

// StartAgents starts the agents' pods, and waits until the given number of them run. It returns the machine of each
// agent by the agent's name. The agents start after the brokers, because they might otherwise take all machines.
func (d *Deployment) StartAgents(ctx context.Context, count int) (machines map[string]string, err error) {
	if err := d.api.resumeJob(ctx, d.job.name+"-agent"); err != nil {
		return nil, fmt.Errorf("failed to start the agents: %w", err)
	}
	_, err = d.await(ctx, roleAgent, d.deadline(), func(_ context.Context, pods []pod) (w waiting, _ error) {
		machines, d.agents = map[string]string{}, nil
		for i := range pods {
			p := &pods[i]
			name := p.Spec.Hostname
			if p.running() {
				machines[name] = p.Spec.NodeName
				d.agents = append(d.agents, watched{p.Metadata.Name, "agent " + name})
			} else { // the Job replaces a pod that has failed
				w.consider("agent "+name, p)
			}
		}
		if len(machines) >= count {
			return waiting{}, nil
		}
		w.state = fmt.Sprintf("%d of %d agents run", len(machines), count)
		if len(pods) < count { // only the Job's events have the refusal of a quota or of a policy
			w.state += fmt.Sprintf("; kubectl describe job %s-agent says why pods are missing", d.job.name)
		}
		return w, nil
	})
	return machines, err
}

// Stop deletes the brokers' pods with their data, and waits until they are gone.
func (d *Deployment) Stop(ctx context.Context) error {
	d.brokers = nil
	err := d.api.deletePods(ctx, d.job.selector(roleBroker))
	if err == nil {
		_, err = d.await(ctx, roleBroker, d.deadline(), func(_ context.Context, pods []pod) (w waiting, _ error) {
			if len(pods) > 0 {
				w.state = "pod " + pods[0].Metadata.Name + " still exists"
			}
			return w, nil
		})
	}
	if err != nil {
		return fmt.Errorf("failed to delete the brokers' pods: %w", err)
	}
	return nil
}

// Check returns an error that says why a broker or an agent has ended, if one has. An API server that keeps failing
// causes only a warning, because the pods run without it.
func (d *Deployment) Check(ctx context.Context) error {
	pods, err := d.api.listPods(ctx, labelJob+"="+d.job.name)
	if err != nil {
		if ctx.Err() == nil {
			d.warn("failed to check that all pods still run: " + err.Error())
		}
		return nil
	}
	return d.lost(ctx, pods, slices.Concat(d.brokers, d.agents))
}

func (d *Deployment) lost(ctx context.Context, pods []pod, all []watched) error {
	for _, w := range all {
		p := named(pods, w.name)
		if p == nil {
			return fmt.Errorf("%s was deleted or evicted: pod %s is gone", w.title, w.name)
		}
		if why, container := p.failure(); container != "" {
			return fmt.Errorf("%s %s; %s", w.title, why, d.api.lastLines(ctx, w.name, container))
		} else if why != "" {
			return fmt.Errorf("%s %s%s", w.title, why, remedyFor(why))
		}
	}
	return nil
}

// waiting says what await is waiting for. The zero value means that the wait is over.
type waiting struct {
	state    string
	obstacle string // the first reason for an unusual delay
}

func (w *waiting) consider(title string, p *pod) {
	w.state = title + " is still starting"
	if why, _ := p.failure(); w.obstacle == "" && cmp.Or(why, p.obstacle()) != "" {
		w.obstacle = title + " " + cmp.Or(why, p.obstacle())
	}
}

// await lists the pods of a role until the condition holds or fails, or until the deadline.
func (d *Deployment) await(ctx context.Context, role string, deadline time.Time,
	condition func(context.Context, []pod) (waiting, error)) ([]pod, error) {
	said := map[string]bool{}
	for {
		pods, err := d.api.listPods(ctx, d.job.selector(role))
		if err != nil {
			return nil, err
		}
		w, err := condition(ctx, pods)
		if err != nil || w == (waiting{}) {
			return pods, err
		}
		if ctx.Err() == nil && time.Now().After(deadline) {
			return nil, fmt.Errorf("after %v (--agents-timeout), %s", d.cfg.Timeout, d.explain(w))
		}
		if ctx.Err() == nil && w.obstacle != "" && !said[w.obstacle] {
			said[w.obstacle] = true
			d.warn(fmt.Sprintf("waiting up to %v: %s", time.Until(deadline).Round(time.Second), d.explain(w)))
		}
		if err := proc.Sleep(ctx, pollEvery); err != nil {
			return nil, err
		}
	}
}

func (d *Deployment) explain(w waiting) string {
	text := cmp.Or(w.obstacle, w.state)
	if !strings.Contains(text, "has no machine") {
		return text + remedyFor(text)
	}
	if !d.cfg.ShareMachines {
		text += fmt.Sprintf("; the comparison needs %d machines, one for each node and one for the agents, "+
			"or --share-machines for a trial", d.cfg.Nodes+1)
	}
	if len(d.placement.crowded) > 0 {
		text += "; " + d.placement.describe()
	}
	return text + "; a node's machine needs room for two brokers"
}
