package build

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"dyno/internal/sudo"
)

var (
	// goExtensions are the extensions of untracked files that can affect a build of dyno.
	goExtensions = []string{".go", ".s", ".mod", ".sum", ".tmpl"}
	// otherExtensions are the extensions of source files of other brokers.
	otherExtensions = []string{".c", ".cc", ".cpp", ".cs", ".erl", ".ex", ".h", ".hpp", ".java", ".js", ".kt", ".py",
		".rb", ".rs", ".scala", ".ts", ".zig"}
	// logExtensions are the extensions of files that grow during a comparison.
	logExtensions = []string{".jsonl", ".log", ".out"}
)

// change is a path that differs from HEAD and that git does not ignore.
type change struct {
	name    string // relative to the root; the name of an untracked repository ends with a slash
	tracked bool
}

func (c change) hasExtension(list []string) bool { return slices.Contains(list, path.Ext(c.name)) }

// affectsBuild reports whether the change can affect a build of dyno. Tracked .jsonl files list benchmark results.
func (c change) affectsBuild() bool {
	return c.hasExtension(goExtensions) || c.tracked && path.Ext(c.name) != ".jsonl"
}

// status lists the staged changes, the unstaged changes and the untracked files.
func (r *Repo) status(ctx context.Context) (changes []change, err error) {
	out, err := r.git(ctx, "status", "--porcelain=v1", "-z", "--no-renames", "--untracked-files=all")
	if err != nil {
		return nil, fmt.Errorf("%w: git status: %w", ErrTool, err)
	}
	for line := range strings.SplitSeq(out, "\x00") {
		if len(line) > 3 {
			changes = append(changes, change{name: line[3:], tracked: line[:2] != "??"})
		}
	}
	return changes, nil
}

// ChangedFiles lists the uncommitted changes that can affect a build: modified or deleted tracked files, and untracked
// source files. The names are relative to the root. Error: ErrTool.
func (r *Repo) ChangedFiles(ctx context.Context) (names []string, err error) {
	changes, err := r.status(ctx)
	for _, c := range changes {
		if c.affectsBuild() {
			names = append(names, c.name)
		}
	}
	return names, err
}

// SourcePaths lists go.mod, the tracked Go files other than tests, and the directories of those Go files. The names are
// relative to the root. Error: ErrTool.
func (r *Repo) SourcePaths(ctx context.Context) ([]string, error) {
	out, err := r.git(ctx, "ls-files", "-z")
	if err != nil {
		return nil, fmt.Errorf("%w: git ls-files: %w", ErrTool, err)
	}
	files, dirs := []string{"go.mod"}, []string(nil)
	for name := range strings.SplitSeq(out, "\x00") {
		if path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") {
			files, dirs = append(files, name), append(dirs, path.Dir(name))
		}
	}
	return append(files, slices.Compact(dirs)...), nil
}

// RequireClean returns ErrDirty if ChangedFiles lists a file. It returns ErrTool if git fails.
func (r *Repo) RequireClean(ctx context.Context) error {
	changed, err := r.ChangedFiles(ctx)
	if len(changed) == 0 {
		return err
	}
	more := ""
	if len(changed) > 3 {
		more = fmt.Sprintf(" and %d more", len(changed)-3)
		changed = changed[:3]
	}
	return fmt.Errorf(
		"%w: %s%s: commit them, or name the commit to measure with --head (--head HEAD ignores the changes)",
		ErrDirty, strings.Join(changed, ", "), more)
}

// The subject of a snapshot identifies it, even if a user names the snapshot by its hash.
const snapshotPrefix = "dyno snapshot of uncommitted changes on "

var snapshotSubject = regexp.MustCompile("^" + snapshotPrefix + "([0-9a-f]{40,64})$")

// Snapshot returns a commit with the files of the working tree. If no tracked file has changed and no source file is
// new, that commit is HEAD. Otherwise it is a new commit with what `git add --all` would stage, except for untracked
// logs, repositories, and files below the directories in outputs.
//
// Like `git stash create`, Snapshot only adds unreferenced objects, which git eventually prunes. The same files on the
// same HEAD give the same hash, so an interrupted comparison can resume. Errors: ErrDirty for changes inside a
// submodule, and the errors of Resolve.
func (r *Repo) Snapshot(ctx context.Context, outputs ...string) (Commit, error) {
	head, err := r.Resolve(ctx, "HEAD")
	if err != nil {
		return Commit{}, err
	}
	changes, err := r.status(ctx)
	if err != nil {
		return Commit{}, err
	}
	changes = r.dropOutputs(changes, outputs)
	isSource := func(c change) bool { return c.affectsBuild() || c.hasExtension(otherExtensions) }
	if !slices.ContainsFunc(changes, isSource) {
		return head, nil
	}
	var untracked []string
	for _, c := range changes {
		submodule := Repo{root: filepath.Join(r.root, c.name)}
		if !c.tracked {
			untracked = append(untracked, c.name)
		} else if _, err := os.Stat(filepath.Join(submodule.root, ".git")); err == nil {
			if err := submodule.RequireClean(ctx); err != nil { // a commit stores only the hash of a submodule
				return Commit{}, fmt.Errorf("submodule %s: %w", c.name, err)
			}
		}
	}
	hash, err := r.writeTree(ctx, untracked)
	if err == nil {
		hash, err = r.commitTree(ctx, hash, head)
	}
	err = errors.Join(err, r.handBackObjects(ctx))
	if err != nil {
		return Commit{}, fmt.Errorf("%w: snapshot the uncommitted changes (--head HEAD ignores them): %w", ErrTool, err)
	}
	return r.Resolve(ctx, hash)
}

// handBackObjects gives new objects to the caller of sudo, who could not commit into a directory that root has created.
func (r *Repo) handBackObjects(ctx context.Context) error {
	if !sudo.Active() {
		return nil
	}
	dir, err := r.git(context.WithoutCancel(ctx), "rev-parse", "--git-path", "objects")
	if err != nil {
		return err
	}
	dir = strings.TrimSpace(dir)
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(r.root, dir)
	}
	return sudo.HandBack(dir)
}

// dropOutputs removes the untracked logs, repositories, and files below the given directories.
func (r *Repo) dropOutputs(changes []change, dirs []string) []change {
	for _, dir := range dirs {
		dir, err := filepath.Abs(dir)
		if err == nil {
			dir, err = filepath.EvalSymlinks(dir)
		}
		if below, inside := strings.CutPrefix(dir, r.root+"/"); err == nil && inside {
			changes = slices.DeleteFunc(changes, func(c change) bool {
				return !c.tracked && strings.HasPrefix(c.name, below+"/")
			})
		}
	}
	return slices.DeleteFunc(changes, func(c change) bool {
		return !c.tracked && (c.hasExtension(logExtensions) || strings.HasSuffix(c.name, "/"))
	})
}

// writeTree stages the tracked files and the given untracked files in a copy of the index. It returns the tree's hash.
func (r *Repo) writeTree(ctx context.Context, untracked []string) (hash string, err error) {
	dir, err := os.MkdirTemp("", "dyno-index-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	index := filepath.Join(dir, "index")
	if err := r.copyIndex(ctx, index); err != nil {
		return "", err
	}
	steps := [][]string{{"add", "--update"}}
	for names := range slices.Chunk(untracked, 256) { // the length of a command line is limited
		steps = append(steps, append([]string{"update-index", "--add", "--remove", "--replace", "--"}, names...))
	}
	for _, step := range append(steps, []string{"write-tree", "--missing-ok"}) { // a partial clone lacks objects
		hash, err = r.gitContent(ctx, []string{"GIT_INDEX_FILE=" + index},
			append([]string{"-c", "core.splitIndex=false", "-c", "core.safecrlf=false"}, step...)...)
		if err != nil {
			return "", err
		}
	}
	return strings.TrimSpace(hash), nil
}

// copyIndex copies the index with its modification time. Git needs that time to notice an edit that was made in the
// same second as the index; see racy-git in git's technical documentation.
func (r *Repo) copyIndex(ctx context.Context, to string) error {
	from, err := r.git(ctx, "rev-parse", "--absolute-git-dir")
	if err != nil {
		return err
	}
	from = filepath.Join(strings.TrimSuffix(from, "\n"), "index")
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	raw, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.WriteFile(to, raw, 0o600); err != nil {
		return err
	}
	return os.Chtimes(to, info.ModTime(), info.ModTime())
}

// commitTree creates a commit whose hash depends only on the tree and the parent.
func (r *Repo) commitTree(ctx context.Context, tree string, parent Commit) (string, error) {
	env := slices.Clone(offline)
	for _, role := range []string{"GIT_AUTHOR", "GIT_COMMITTER"} {
		env = append(env, role+"_NAME=dyno", role+"_EMAIL=dyno@invalid",
			fmt.Sprintf("%s_DATE=@%d +0000", role, max(0, parent.At.Unix())))
	}
	hash, err := runGit(ctx, r.root, env, "-c", "i18n.commitEncoding=UTF-8", "commit-tree", "--no-gpg-sign",
		"-p", parent.Hash, "-m", snapshotPrefix+parent.Hash, tree)
	return strings.TrimSpace(hash), err
}
