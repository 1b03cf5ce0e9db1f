package simtime

import (
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPatternsMatchExactlyTheCountedPackages(t *testing.T) {
	elements := []string{"dyno", "bench", "engine", "math", "rand", "kgo", "vendor", "internal"}
	matches := func(pattern, pkg string) bool {
		dir, wildcard := strings.CutSuffix(pattern, "/...")
		rest, below := strings.CutPrefix(pkg, dir+"/")
		return pkg == dir || wildcard && below && !strings.Contains("/"+rest, "/vendor/")
	}
	for seed := range uint64(500) {
		rng, packages := rand.New(rand.NewPCG(seed, 1)), make([]string, 30)
		for i := range packages {
			packages[i] = elements[rng.IntN(len(elements))]
			for range rng.IntN(4) {
				packages[i] += "/" + elements[rng.IntN(len(elements))]
			}
		}
		patterns := countedPatterns(packages)
		for _, p := range packages {
			counted := slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, p) })
			if counted == uncounted.MatchString(p) {
				t.Fatalf("seed %d: %s is counted: %v; the patterns are %q", seed, p, counted, patterns)
			}
		}
	}
	got := countedPatterns([]string{"dyno/bench/gate", "dyno/engine", "dyno/engine/kafka", "math", "math/bits"})
	if want := []string{"dyno/engine/...", "math"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A model's list of embedded files can fall behind its directory.
func TestModelsAreComplete(t *testing.T) {
	for model, source := range OwnSource {
		files, _ := filepath.Glob(filepath.Join("..", "..", "..", "internal", model, "*.go"))
		if len(files) == 0 && model != "probe" {
			t.Errorf("the model %s is no package in internal", model)
		}
		for _, file := range files {
			name := filepath.Base(file)
			optional := name == "source.go" || name == "doc.go" || strings.HasSuffix(name, "_test.go")
			if _, err := fs.Stat(source, name); err != nil && !optional {
				t.Errorf("%s.Source lacks %s", model, name)
			}
		}
	}
}
