package flame

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/google/pprof/profile"
)

// ErrEmpty means that a profile has no samples with a positive value.
var ErrEmpty = errors.New("the profile is empty")

// profileBytesMax is the maximum number of bytes that Read reads. A broker's CPU profile is below 1 MiB.
const profileBytesMax = 64 << 20

// Read reads a profile, compressed or not. Error: ErrEmpty.
func Read(path string) (*profile.Profile, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read profile: %w", err)
	}
	defer f.Close()
	p, err := profile.Parse(io.LimitReader(f, profileBytesMax))
	if err != nil {
		return nil, fmt.Errorf("read profile: %w", err)
	}
	if total(p) <= 0 {
		return nil, fmt.Errorf("read profile: %w", ErrEmpty)
	}
	return p, nil
}

// valueIndex returns the index of the sample value to use: CPU time if the profile has it, and the last value
// otherwise.
func valueIndex(p *profile.Profile) int {
	at := slices.IndexFunc(p.SampleType, func(t *profile.ValueType) bool { return t.Type == "cpu" })
	if at < 0 {
		at = len(p.SampleType) - 1
	}
	return at
}

func total(p *profile.Profile) (sum int64) {
	at := valueIndex(p)
	for _, s := range p.Sample {
		sum += s.Value[at]
	}
	return sum
}

// sides holds a cost in the base profile and in the head profile. The base cost is 0 if only one profile is drawn.
type sides [2]float64

func (s *sides) add(o sides) { s[0], s[1] = s[0]+o[0], s[1]+o[1] }

// node is a node of the call tree: a function as reached through one call path.
type node struct {
	name     string
	all      sides // cumulative cost
	children map[string]*node
}

func (n *node) child(name string) *node {
	c := n.children[name]
	if c == nil {
		c = &node{name: name, children: map[string]*node{}}
		n.children[name] = c
	}
	return c
}

// function holds the cumulative (all) and flat (self) cost of a function, summed over all call paths.
type function struct {
	name      string
	all, self sides
}

// graph holds the call stacks of one or two profiles.
type graph struct {
	root      *node
	functions map[string]*function
}

func newGraph() *graph {
	return &graph{root: &node{name: "all", children: map[string]*node{}}, functions: map[string]*function{}}
}

// add adds the stacks of a profile to the costs of the given commit (base or head). It scales the stacks so that they
// sum to the given cost.
func (g *graph) add(p *profile.Profile, side int, cost float64) error {
	whole := total(p)
	if whole <= 0 {
		return ErrEmpty
	}
	at := valueIndex(p)
	for _, s := range p.Sample {
		var v sides
		v[side] = cost * float64(s.Value[at]) / float64(whole)
		g.stack(names(s), v)
	}
	return nil
}

func (g *graph) stack(names []string, v sides) {
	n := g.root
	n.all.add(v)
	seen := map[string]bool{} // a recursive function is counted once
	for _, name := range names {
		n = n.child(name)
		n.all.add(v)
		f := g.functions[name]
		if f == nil {
			f = &function{name: name}
			g.functions[name] = f
		}
		if !seen[name] {
			seen[name] = true
			f.all.add(v)
		}
	}
	if len(names) > 0 {
		g.functions[names[len(names)-1]].self.add(v)
	}
}

// names returns the function names of a sample's stack, outermost first. Within a location, profile.proto lists inlined
// functions before their callers.
func names(s *profile.Sample) []string {
	var out []string
	for i := len(s.Location) - 1; i >= 0; i-- {
		l := s.Location[i]
		for k := len(l.Line) - 1; k >= 0; k-- {
			if f := l.Line[k].Function; f != nil {
				out = append(out, f.Name)
			}
		}
		if len(l.Line) == 0 {
			out = append(out, fmt.Sprintf("%#x", l.Address))
		}
	}
	return out
}
