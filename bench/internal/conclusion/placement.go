package conclusion

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dyno/bench/record"
)

// Image says what one side of a comparison of images ran, and where.
type Image struct {
	Digest  string   `json:"digest"`
	Commit  string   `json:"commit,omitempty"` // empty if the broker's program does not record its commit
	Starts  int      `json:"starts"`           // how often the brokers were started
	Brokers []Placed `json:"brokers"`
	// Crowded lists the machines that ran several of the brokers at the same time.
	Crowded []string `json:"crowded,omitempty"`
}

// Placed is a broker on one machine. A broker that Kubernetes moved between two starts has several entries.
type Placed struct {
	Node       int     `json:"node"`
	Machine    string  `json:"machine"`
	CPUSeconds float64 `json:"cpu_s"` // within all windows, including those that warm the brokers up
}

// Broker returns the entry of a broker on a machine, which it adds if necessary.
func (i *Image) Broker(node int, machine string) *Placed {
	at := slices.IndexFunc(i.Brokers, func(p Placed) bool { return p.Node == node && p.Machine == machine })
	if at < 0 {
		at = len(i.Brokers)
		i.Brokers = append(i.Brokers, Placed{Node: node, Machine: machine})
	}
	return &i.Brokers[at]
}

// Started records one start of the brokers. It returns an error unless all brokers of all starts have one digest. A
// machine keeps its copy of an image, even if the tag has been pushed again.
func (i *Image) Started(digests, machines []string, commit string) error {
	i.Starts, i.Commit = i.Starts+1, commit
	for n, machine := range machines {
		if i.Digest = cmp.Or(i.Digest, digests[n]); digests[n] != i.Digest {
			return fmt.Errorf("the image has the digest %s on machine %s, but %s on another machine or before: give "+
				"each build a new tag, or name it by its digest", digests[n], machine, i.Digest)
		}
		i.Broker(n+1, machine)
		if slices.Contains(machines[:n], machine) && !slices.Contains(i.Crowded, machine) {
			i.Crowded = append(i.Crowded, machine)
		}
	}
	return nil
}

// Generators describes the processes that sent the load of a comparison of clusters or images.
type Generators struct {
	Agents []Generator `json:"agents,omitempty"` // empty if the coordinator sent the load itself
	Runs   int         `json:"runs"`
	// Limited is the number of runs in which a generator was the bottleneck.
	Limited int `json:"limited"`
}

// Generator is one agent.
type Generator struct {
	Name       string  `json:"name"`
	Machine    string  `json:"machine,omitempty"` // known only in a comparison of images
	CPUSeconds float64 `json:"cpu_s"`             // within all windows
}

// Add counts the CPU time of an agent in one run.
func (g *Generators) Add(agent Generator) {
	if at := slices.IndexFunc(g.Agents, func(a Generator) bool { return a.Name == agent.Name }); at >= 0 {
		g.Agents[at].CPUSeconds += agent.CPUSeconds
	} else {
		g.Agents = append(g.Agents, agent)
	}
}

func (g *Generators) bottleneck() string {
	if g.Limited == 0 {
		return fmt.Sprintf("no generator was the bottleneck in any of %d runs", g.Runs)
	}
	return fmt.Sprintf("a generator was the bottleneck in %d of %d runs", g.Limited, g.Runs)
}

// sharing lists the machines that several brokers of one image have shared, or a broker and an agent.
func (c *Clusters) sharing() (found []string) {
	for _, machine := range c.Images[0].Crowded {
		found = append(found, "several brokers of each image ran on machine "+machine)
	}
	for _, b := range c.Images[0].Brokers {
		text := "an agent shared machine " + b.Machine + " with a broker"
		if g := c.Generators; g != nil && !slices.Contains(found, text) &&
			slices.ContainsFunc(g.Agents, func(a Generator) bool { return a.Machine == b.Machine }) {
			found = append(found, text)
		}
	}
	return found
}

// placement returns the lines that say what ran where.
func (c *Clusters) placement() (lines []string) {
	for side, image := range c.Images {
		if len(image.Brokers) > 0 {
			lines = append(lines, fmt.Sprintf("image %c: digest %s, commit %s, %s", 'A'+side, image.Digest,
				cmp.Or(image.Commit, Unknown), count(image.Starts, "start")))
		}
	}
	if len(c.Images) > 0 {
		for _, a := range c.Images[0].Brokers {
			other := Image{Brokers: slices.Clone(c.Images[1].Brokers)}
			lines = append(lines, fmt.Sprintf("broker %d: machine %s, CPU time %.1f s for A and %.1f s for B", a.Node,
				a.Machine, a.CPUSeconds, other.Broker(a.Node, a.Machine).CPUSeconds))
		}
	}
	if g := c.Generators; g != nil && g.Runs > 0 {
		for _, a := range g.Agents {
			lines = append(lines, fmt.Sprintf("agent %s: machine %s, CPU time %.1f s", a.Name,
				cmp.Or(a.Machine, Unknown), a.CPUSeconds))
		}
		lines = append(lines, "load: "+g.bottleneck())
	}
	if len(c.Images) > 0 {
		for _, text := range c.sharing() {
			lines = append(lines, "shared: "+text)
		}
	}
	return lines
}

// placementJudgements assesses the machines and the generators.
func (c *Clusters) placementJudgements() (list []Judgement) {
	if len(c.Images) > 0 && len(c.Images[0].Brokers) > 0 {
		list = append(list, Judgement{record.OK, "Same machines for A and B", "broker N of A and broker N of B " +
			"shared a machine, which ran no other broker and no agent"})
		if shared := c.sharing(); len(shared) > 0 {
			list[0] = Judgement{record.Unclear, "Machines shared", strings.Join(shared, "; ")}
		}
	}
	if g := c.Generators; g != nil && g.Limited > 0 {
		list = append(list, Judgement{record.Unclear, "Generator was the bottleneck", g.bottleneck()})
	} else if g != nil && g.Runs > 0 {
		list = append(list, Judgement{record.OK, "Generator kept up", g.bottleneck()})
	}
	return list
}
