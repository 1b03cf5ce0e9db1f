package simtime

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"dyno/bench/build"
	"dyno/internal/seeded"
)

const (
	// home is the directory of this package in a checkout.
	home = "bench/internal/simtime"
	// Package is the package of the probe.
	Package = "./" + home + "/probe"
)

// ErrLeftOut means that the check cannot run with this Go installation or with this base commit.
var ErrLeftOut = errors.New("the latency check was left out")

// Built is the probe of a commit. Its executable is removed with the tree.
type Built struct {
	Probe
	// Source lacks what the commit is too old for. Build the head with the base's Source, so that both run the same.
	Source   Source
	tree     *build.Tree
	exe      string
	packages []string // the import paths of the probe's dependencies
}

// Variant holds the arguments of build.Tree.Vary.
type Variant struct {
	Tags string
	Sets []string
}

// uncounted matches the packages whose statements are not counted: the runtime, and what the clients and the model use
// much more than the broker.
var uncounted = regexp.MustCompile(`^(runtime|internal|testing|sync|time|unsafe|math/bits|math/rand|dyno/bench)(/|$)|` +
	`/(kgo|kadm|hdrhistogram-go|minio)(/|$)`)

// Build replaces the probe in a tree with the given source, and builds it. Errors: ErrLeftOut, build.ErrBuild and
// build.ErrTool.
func Build(ctx context.Context, source Source, tree *build.Tree, v Variant) (*Built, error) {
	root, err := tree.GoRoot(ctx)
	if err != nil {
		return nil, err
	}
	if source, err = source.fitting(tree); err != nil {
		return nil, err
	}
	// Go refuses an overlay below its module cache, which is where it stores the toolchains that it downloads.
	dir := filepath.Join(tree.Dir(), home)
	link, overlay := filepath.Join(dir, "_go"), filepath.Join(dir, "_overlay")
	if err := errors.Join(source.install(tree), os.Symlink(root, link)); err != nil {
		return nil, err
	}
	if err := seeded.Write(link, overlay); errors.Is(err, seeded.ErrVersion) {
		return nil, fmt.Errorf("%w: %w", ErrLeftOut, err)
	} else if err != nil {
		return nil, err
	}
	b := &Built{Source: source, tree: tree, exe: filepath.Join(dir, "probe.exe")}
	flags := []string{"-trimpath", "-buildvcs=false", "-tags=" + strings.Trim(v.Tags+",seeded", ","),
		"-overlay=" + filepath.Join(overlay, seeded.File)}
	list, err := b.runGo(ctx, link, "list", flags, "-deps", Package)
	if err != nil {
		return nil, err
	}
	b.packages = strings.Fields(list)
	// The main package starts the counting. Package cryptotest works only in what claims to be a test.
	counted := append(countedPatterns(b.packages), "runtime/debug", Package)
	linker := "-ldflags=-w -buildid= -X " + strings.Join(append(v.Sets, "testing.testBinary=1"), " -X ")
	if _, err := b.runGo(ctx, link, "build", flags, "-covermode=count", "-coverpkg="+strings.Join(counted, ","), linker,
		"-o", b.exe, Package); err != nil {
		return nil, err
	}
	b.Probe = cached((&program{argv: []string{b.exe}, cpuMax: cpuMax, idleMax: idleMax}).run, b.exe)
	return b, nil
}

// countedPatterns returns few patterns that match exactly the counted packages. The go command compiles each pattern
// once for each package, so a plain list would take longer than the link.
func countedPatterns(packages []string) (patterns []string) {
	mixed := map[string]bool{} // the directories that hold an uncounted package
	for _, p := range packages {
		if uncounted.MatchString(p) {
			for dir := p; dir != "."; dir = path.Dir(dir) {
				mixed[dir] = true
			}
		}
	}
	for _, p := range slices.DeleteFunc(slices.Clone(packages), uncounted.MatchString) {
		pattern := p
		for dir := p; dir != "." && !mixed[dir]; dir = path.Dir(dir) {
			pattern = dir + "/..."
			if path.Base(path.Dir(dir)) == "vendor" { // no wildcard matches that name
				break
			}
		}
		patterns = append(patterns, pattern)
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// runGo runs a command of the Go installation in root, and returns its output.
func (b *Built) runGo(ctx context.Context, root, command string, flags []string, args ...string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(root, "bin", "go"), slices.Concat([]string{command}, flags, args)...)
	cmd.Dir = b.tree.Dir()
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.Env = append(build.Environ(), "GOROOT="+root, "GOTOOLCHAIN=local", "GOWORK=off", "GOGC=400", "CGO_ENABLED=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // with the compilers
	switch err := cmd.Run(); {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case err != nil && stderr.Len() == 0:
		return "", fmt.Errorf("%w: go %s: %w", build.ErrTool, command, err)
	case err != nil:
		return "", fmt.Errorf("%s %w: %.2000s", b.tree.Commit.Short(), build.ErrBuild, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.String(), nil
}
