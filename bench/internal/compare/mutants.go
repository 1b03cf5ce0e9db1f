package compare

import (
	"fmt"
	"strings"

	"dyno/bench/build"
	"dyno/bench/internal/process"
	"dyno/bench/internal/simtime"
	"dyno/bench/paired"
	"dyno/internal/slowdown"
)

// Mutant is a deliberate performance regression.
type Mutant = slowdown.Slowdown

// Mutants lists the regressions that Comparison.Mutant may name.
var Mutants = slowdown.All

// mutant returns the deliberate regression that the request names, or nil if it names none. Error: ErrUsage.
func (c *Comparison) mutant() (*Mutant, error) {
	if c.Mutant == "" {
		return nil, nil
	}
	name, size, _ := strings.Cut(c.Mutant, ":")
	var names []string
	for i := range Mutants {
		m := &Mutants[i]
		names = append(names, m.Name)
		if m.Name != name {
			continue
		}
		missing := size == "" && m.Size == "ns"
		unexpected := size != "" && m.Size == ""
		malformed := strings.Trim(size, "0123456789") != ""
		if missing || unexpected || malformed {
			return nil, fmt.Errorf("%w: invalid size in mutant %q: the unit is %q, as in %s:1000", process.ErrUsage,
				c.Mutant, m.Size, name)
		}
		return m, nil
	}
	return nil, fmt.Errorf("%w: --mutant %s: unknown mutant; choose from %s", process.ErrUsage, name,
		strings.Join(names, ", "))
}

// vary sets the build flags of one commit. Both commits are built with the mutants tag, so the builds differ only in
// the deliberate regression that is enabled in the head commit.
func (c *Comparison) vary(tree *build.Tree, side paired.Side) {
	v := c.variant(side)
	tree.Vary(v.Tags, v.Sets...)
}

func (c *Comparison) variant(side paired.Side) (v simtime.Variant) {
	switch m := c.headMutant; {
	case m == nil:
		return v
	case side == paired.Head:
		// A commit has only one of the two variables. The linker ignores a variable that does not exist.
		v.Sets = []string{slowdown.Package + ".linked=" + c.Mutant, m.Package + ".linked=" + c.Mutant}
	}
	v.Tags = slowdown.Tag
	return v
}
