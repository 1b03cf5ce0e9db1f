package build

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Builder checks out commits and builds binaries from them. It is not safe for concurrent use.
type Builder struct {
	repo      *Repo
	dir       string // absolute path of the directory in which commits are checked out
	pkg       string // the package to build, such as ./cmd/dyno
	toolchain string // the Go version that builds all commits
	trees     int
}

// Tree is a checked-out commit.
type Tree struct {
	Commit Commit
	b      *Builder
	path   string
	tags   string   // build tags
	sets   []string // variables for the linker to set, each as "package.variable=value"

	overlay, overlayTag string
}

// Dir returns the directory of the tree's files.
func (t *Tree) Dir() string { return t.path }

// Overlay makes later calls of Link pass a file to go build -overlay, and add a build tag.
func (t *Tree) Overlay(file, tag string) { t.overlay, t.overlayTag = file, tag }

// GoRoot returns the directory of the Go installation that builds the tree. Error: ErrTool.
func (t *Tree) GoRoot(ctx context.Context) (string, error) {
	root, err := runTool(ctx, t.b.repo.root, environ("GOWORK=off"), "go", "env", "GOROOT")
	if err != nil {
		return "", fmt.Errorf("%w: go env: %w", ErrTool, err)
	}
	return strings.TrimSpace(root), nil
}

// Vary sets the build tags and the linker variables for later calls of Link. Each variable is given in the form
// "package.variable=value".
func (t *Tree) Vary(tags string, sets ...string) { t.tags, t.sets = tags, sets }

// NewBuilder returns a Builder for package pkg of repo. Commits are checked out below dir. Error: ErrTool.
func NewBuilder(ctx context.Context, repo *Repo, dir, pkg string) (*Builder, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTool, err)
	}
	// Build both commits with the toolchain that the checkout's go.mod selects. Otherwise a commit that names another
	// toolchain would be measured with a different compiler.
	version, err := runTool(ctx, repo.root, environ("GOWORK=off"), "go", "env", "GOVERSION")
	if err != nil {
		return nil, fmt.Errorf("%w: go env: %w", ErrTool, err)
	}
	return &Builder{repo: repo, dir: dir, pkg: pkg, toolchain: strings.TrimSpace(version)}, nil
}

// Toolchain returns the Go version that builds the commits, such as go1.26.0.
func (b *Builder) Toolchain() string { return b.toolchain }

// Checkout writes the files of a commit to a new directory, exactly as they were committed. It ignores the user's git
// settings and does not register the directory as a git worktree. It fetches the files that a partial clone lacks. All
// directories that one Builder creates have paths of the same length. Errors: ErrAbsent, ErrOwner, ErrTool.
func (b *Builder) Checkout(ctx context.Context, c Commit) (*Tree, error) {
	b.trees++
	t := &Tree{Commit: c, b: b, path: filepath.Join(b.dir, fmt.Sprintf("tree%03d", b.trees))}
	if err := b.repo.writeFiles(ctx, c, t.path); err != nil {
		return nil, err
	}
	return t, nil
}

// writeFiles writes the files of a commit, and a git index of them, to the absolute path dir.
func (r *Repo) writeFiles(ctx context.Context, c Commit, dir string) error {
	own := filepath.Join(dir, ".git") // cannot collide with a committed file
	err := os.MkdirAll(own, 0o755)
	if err == nil {
		_, err = r.gitContent(ctx, []string{"GIT_INDEX_FILE=" + filepath.Join(own, "index")},
			"--work-tree="+dir, "-c", "core.attributesFile=/dev/null", "-c", "core.autocrlf=false", "-c",
			"core.eol=lf", "-c", "core.splitIndex=false",
			"read-tree", "--reset", "-u", "--no-sparse-checkout", c.Hash)
	}
	if err != nil {
		return fmt.Errorf("%w: check out %s: %w", ErrTool, c.Short(), err)
	}
	return nil
}

// Link builds the tree's binary and writes it to the path out. The parameter layout seeds a random order of the
// functions, and a seed of 0 keeps the linker's default order. If the build fails, the error is ErrBuild with the start
// of the compiler's output.
//
// A comparison links two binaries for each block of runs, so Link must be fast. Compiled packages come from Go's build
// cache, so relinking takes seconds. Link omits debug information, which does not change the code, and raises GOGC so
// that the linker collects garbage less often.
func (t *Tree) Link(ctx context.Context, layout uint32, out string) error {
	flags := "-w -buildid="
	if layout != 0 {
		flags += " -randlayout=" + strconv.FormatUint(uint64(layout), 10)
	}
	for _, set := range t.sets {
		flags += " -X " + set
	}
	out, err := filepath.Abs(out)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrTool, err)
	}
	argv := []string{"go", "build", "-trimpath", "-buildvcs=false",
		"-tags=" + strings.Trim(t.tags+","+t.overlayTag, ",")}
	if t.overlay != "" {
		argv = append(argv, "-overlay="+t.overlay)
	}
	_, err = runTool(ctx, t.path, environ("GOWORK=off", "GOGC=400", "GOTOOLCHAIN="+t.b.toolchain),
		append(argv, "-ldflags="+flags, "-o", out, t.b.pkg)...)
	if failed, ok := errors.AsType[*toolError](err); ok {
		return fmt.Errorf("%s %w: %w", t.Commit.Short(), ErrBuild, failed)
	}
	return err
}
