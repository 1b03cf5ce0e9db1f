package build

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

var (
	// ErrNoRepository means that the directory is not inside a git repository.
	ErrNoRepository = errors.New("not a git repository")
	// ErrOwner means that git rejects the checkout because another user owns it.
	ErrOwner = errors.New("git does not trust this checkout: it belongs to another user")
	// ErrAbsent means that a partial clone lacks objects and could not fetch them.
	ErrAbsent = errors.New("not in this clone")
	// ErrNoRevision means that the repository has no commit with the given name.
	ErrNoRevision = errors.New("no such commit")
	// ErrDirty means that the working tree has uncommitted changes.
	ErrDirty = errors.New("the tree has changes that are not committed")
	// ErrBuild means that a commit does not compile or link.
	ErrBuild = errors.New("does not build")
	// ErrTool means that git or go is not installed, or failed for a reason unrelated to the commit.
	ErrTool = errors.New("could not prepare the build")
)

// Repo is a git repository. A Builder needs a Go module at its root.
type Repo struct{ root string }

// Root returns the top directory of the working tree.
func (r *Repo) Root() string { return r.root }

// Commit is one commit of a Repo.
type Commit struct {
	Hash string    // 40 hex digits, or 64 in a SHA-256 repository
	Name string    // the revision as the caller specified it
	At   time.Time // commit time
	// SnapshotOf is set if Repo.Snapshot made the commit. It is the hash of the commit that was checked out.
	SnapshotOf string
}

// Uncommitted reports whether c is a snapshot of uncommitted changes.
func (c Commit) Uncommitted() bool { return c.SnapshotOf != "" }

// Short returns a display name: the revision as the caller specified it, followed by the abbreviated hash. If the
// revision is itself a hash, Short returns only the abbreviated hash. A snapshot is described as such.
func (c Commit) Short() string {
	short := c.Hash[:min(10, len(c.Hash))]
	if c.Uncommitted() {
		return fmt.Sprintf("uncommitted changes on %.10s (snapshot %s)", c.SnapshotOf, short)
	}
	if strings.HasPrefix(c.Hash, c.Name) {
		return short
	}
	return fmt.Sprintf("%s (%s)", c.Name, short)
}

// Open opens the repository that contains dir. Errors: ErrNoRepository, ErrOwner, ErrTool.
func Open(ctx context.Context, dir string) (*Repo, error) {
	root, err := runGit(ctx, dir, offline, "rev-parse", "--show-toplevel")
	if said, ok := errors.AsType[*toolError](err); ok {
		return nil, fmt.Errorf("%w: run this in a checkout of dyno, or of a broker with a dyno.yaml (%v)",
			ErrNoRepository, said)
	}
	if err != nil {
		return nil, err
	}
	return &Repo{root: strings.TrimSuffix(root, "\n")}, nil
}

// Find opens the repository that contains dir and resolves two revisions. It returns the errors of Open and Resolve.
func Find(ctx context.Context, dir, base, head string) (r *Repo, b, h Commit, err error) {
	if r, err = Open(ctx, dir); err != nil {
		return nil, b, h, err
	}
	if b, err = r.Resolve(ctx, base); err != nil {
		return nil, b, h, fmt.Errorf("base: %w", err)
	}
	if h, err = r.Resolve(ctx, head); err != nil {
		return nil, b, h, fmt.Errorf("head: %w", err)
	}
	return r, b, h, nil
}

// Resolve resolves a revision to a commit without fetching. If the commit is missing, the error suggests a command that
// fetches it. Errors: ErrNoRevision, ErrOwner, ErrTool.
func (r *Repo) Resolve(ctx context.Context, rev string) (Commit, error) {
	if rev == "" || strings.HasPrefix(rev, "-") {
		return Commit{}, fmt.Errorf("%w: %q", ErrNoRevision, rev)
	}
	object, err := r.git(ctx, "rev-parse", "--verify", "--quiet", rev)
	var found []Line
	if err == nil { // rev-parse accepts a full hash even if the object does not exist
		found, err = r.list(ctx, "--no-walk", strings.TrimSpace(object))
	}
	switch {
	case errors.As(err, new(*toolError)):
		return Commit{}, r.missingRevisionError(ctx, rev)
	case err != nil:
		return Commit{}, err
	case len(found) == 0:
		return Commit{}, fmt.Errorf("%w: %s is not a commit", ErrNoRevision, rev)
	}
	found[0].Name = rev
	return found[0].Commit, nil
}

var abbreviated = regexp.MustCompile(`^([0-9a-f]{4,39}|[0-9a-f]{41,63})$`)

// missingRevisionError returns the error for a missing revision, with advice on how to fetch it.
func (r *Repo) missingRevisionError(ctx context.Context, rev string) error {
	ask := func(args ...string) string { // returns "" if git fails
		out, _ := r.git(ctx, args...)
		return strings.TrimSpace(out)
	}
	if known := ask("for-each-ref", "--count=1", "--format=%(refname:short)", "refs/remotes/*/"+rev); known != "" {
		return fmt.Errorf("%w: %s exists only as the remote branch %s: use that name", ErrNoRevision, rev, known)
	}
	said, hint := "this repository does not contain "+rev, "see `git log`"
	shallow := ask("rev-parse", "--is-shallow-repository") == "true"
	if shallow {
		said = "this clone is shallow and does not contain " + rev
		hint = "in CI check out with fetch-depth: 0"
	}
	remotes := strings.Fields(ask("remote"))
	if len(remotes) == 0 {
		return fmt.Errorf("%w: %s: %s", ErrNoRevision, said, hint)
	}
	remote := remotes[0]
	if slices.Contains(remotes, "origin") {
		remote = "origin"
	}
	_, err := r.git(ctx, "check-ref-format", "--allow-onelevel", rev)
	switch {
	case err == nil && !abbreviated.MatchString(rev):
		return fmt.Errorf("%w: %s: `git fetch %s %s` fetches it as FETCH_HEAD if the remote has it; or %s",
			ErrNoRevision, said, remote, rev, hint)
	case shallow:
		return fmt.Errorf("%w: %s: `git fetch --unshallow %s` fetches it; %s", ErrNoRevision, said, remote, hint)
	}
	return fmt.Errorf("%w: %s: %s, or `git fetch %s`", ErrNoRevision, said, hint, remote)
}

// File returns the contents of a file in commit c. path is relative to the root of the repository. Errors:
// fs.ErrNotExist, ErrAbsent, ErrOwner, ErrTool.
func (r *Repo) File(ctx context.Context, c Commit, path string) ([]byte, error) {
	found, err := r.gitContent(ctx, nil, "ls-tree", "-z", "--full-tree", c.Hash, "--", path)
	if err == nil && found == "" {
		return nil, fmt.Errorf("%s in %s: %w", path, c.Short(), fs.ErrNotExist)
	}
	var text string
	if err == nil {
		text, err = r.gitContent(ctx, nil, "cat-file", "blob", c.Hash+":"+path)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: read %s in %s: %w", ErrTool, path, c.Short(), err)
	}
	return []byte(text), nil
}

// Line is a commit together with the subject line of its message.
type Line struct {
	Commit
	Subject string
}

// History returns the commits after base up to and including head, oldest first. It follows first parents, so a merge
// commit represents its whole branch. It returns ErrNoRevision if base is not an ancestor of head. Other errors:
// ErrTool, ErrOwner.
func (r *Repo) History(ctx context.Context, base, head Commit) ([]Line, error) {
	_, err := r.git(ctx, "merge-base", "--is-ancestor", base.Hash, head.Hash)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		err = fmt.Errorf("%w: %s is not an ancestor of %s", ErrNoRevision, base.Short(), head.Short())
		if shallow, _ := r.git(ctx, "rev-parse", "--is-shallow-repository"); shallow == "true\n" {
			err = fmt.Errorf("%w in this shallow clone: run `git fetch --unshallow` to fetch the full history", err)
		}
		return nil, err
	}
	var lines []Line
	if err == nil {
		lines, err = r.list(ctx, "--first-parent", "--reverse", base.Hash+".."+head.Hash)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: list commits: %w", ErrTool, err)
	}
	return lines, nil
}

// list returns the commits that git rev-list selects with the given arguments.
func (r *Repo) list(ctx context.Context, which ...string) ([]Line, error) {
	out, err := r.git(ctx,
		slices.Concat([]string{"rev-list", "--encoding=UTF-8", "--format=%ct %s"}, which, []string{"--"})...)
	if err != nil {
		return nil, err
	}
	var lines []Line
	for pair := range slices.Chunk(slices.Collect(strings.Lines(out)), 2) { // a "commit HASH" line precedes each entry
		hash := strings.TrimSpace(strings.TrimPrefix(pair[0], "commit "))
		at, subject, _ := strings.Cut(strings.TrimSuffix(pair[1], "\n"), " ")
		l := Line{Commit: Commit{Hash: hash, Name: hash}, Subject: subject}
		if seconds, err := strconv.ParseInt(at, 10, 64); err == nil { // some old imported commits have no timestamp
			l.At = time.Unix(seconds, 0).UTC()
		}
		if m := snapshotSubject.FindStringSubmatch(subject); m != nil {
			l.SnapshotOf = m[1]
		}
		lines = append(lines, l)
	}
	return lines, nil
}
