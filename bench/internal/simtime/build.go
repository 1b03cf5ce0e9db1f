package simtime

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"dyno/bench/build"
	"dyno/internal/seeded"
)

//go:embed probe/*.go probe/wire/*.go
var source embed.FS

const (
	// home is the directory of this package in a checkout.
	home = "bench/internal/simtime"
	// Package is the package that the build.Builder of a tree must build.
	Package = "./" + home + "/probe"
)

// ErrLeftOut means that the check cannot run with this Go installation or with this base commit.
var ErrLeftOut = errors.New("the latency check was left out")

// Build replaces the probe in a tree with the probe of this program, and builds it. The executable is removed with the
// tree. Errors: ErrLeftOut, and the errors of build.Tree.Link.
func Build(ctx context.Context, tree *build.Tree) (Probe, error) {
	root, err := tree.GoRoot(ctx)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(tree.Dir(), home)
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	overlay := filepath.Join(dir, "_overlay")
	if err := seeded.Write(root, overlay); errors.Is(err, seeded.ErrVersion) {
		return nil, fmt.Errorf("%w: %w", ErrLeftOut, err)
	} else if err != nil {
		return nil, err
	}
	if err := os.CopyFS(dir, source); err != nil {
		return nil, err
	}
	tree.Overlay(filepath.Join(overlay, seeded.File), "seeded")
	p := &program{argv: []string{filepath.Join(dir, "probe.exe")}, cpuMax: cpuMax, idleMax: idleMax}
	return p.run, tree.Link(ctx, 0, p.argv[0])
}
