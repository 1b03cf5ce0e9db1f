//go:build mutants

package mutant

const compiled = true

// linked names the mutant that is enabled at process start. The linker sets this variable.
var linked string

func init() {
	if err := Set(linked); err != nil {
		panic(err)
	}
}

func (p part) sized(name string, u unit) *Mutant {
	m := &Mutant{part: string(p), name: name, unit: u}
	all = append(all, m)
	return m
}
