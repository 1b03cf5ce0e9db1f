package build

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Export checks out a commit in the absolute path dir, for a build that may itself run git. The directory becomes a
// separate repository, so that such a build sees the right commit and cannot change r. That repository borrows the
// objects and the configuration of r, and has copies of its tags, its remote branches and its shallow boundary. It has
// no local branches. Errors: ErrAbsent, ErrOwner, ErrTool.
func (r *Repo) Export(ctx context.Context, c Commit, dir string) error {
	if err := r.writeFiles(ctx, c, dir); err != nil {
		return err
	}
	if err := r.initExport(ctx, c, dir); err != nil {
		return fmt.Errorf("%w: check out %s: %w", ErrTool, c.Short(), err)
	}
	return nil
}

// Environ returns the environment for a command that runs in an exported commit. It lacks the variables that would
// bind git to another repository.
func Environ() []string { return environ() }

// initExport turns the checked-out files into a repository.
func (r *Repo) initExport(ctx context.Context, c Commit, dir string) error {
	facts, err := r.git(ctx, "rev-parse", "--show-object-format", "--path-format=absolute", "--git-common-dir")
	if err != nil {
		return err
	}
	objectFormat, common, _ := strings.Cut(strings.TrimSuffix(facts, "\n"), "\n")
	refs, err := r.git(ctx, "for-each-ref", "--format=%(objectname) %(refname)", "refs/remotes", "refs/tags")
	if err != nil {
		return err
	}
	files := map[string]string{
		"HEAD": c.Hash + "\n", "packed-refs": refs, "objects/info/alternates": common + "/objects\n",
	}
	if shallow, err := os.ReadFile(filepath.Join(common, "shallow")); err == nil {
		files["shallow"] = string(shallow)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// The references are written as files, so the user's preference for reftable must not apply.
	if _, err := runGit(ctx, dir, append(slices.Clone(offline), "GIT_DEFAULT_REF_FORMAT=files"),
		"init", "--quiet", "--template=", "--object-format="+objectFormat); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, ".git", name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return r.configureExport(ctx, filepath.Join(dir, ".git", "config"), common)
}

// exportSettings override the included settings that describe the user's own working tree.
const exportSettings = `[core]
	bare = false
	autocrlf = false
	fsmonitor = false
	hooksPath = /dev/null
	sparseCheckout = false
[index]
	sparse = false
`

// configureExport includes the configuration of r, which holds the remotes, the URLs of the submodules and often their
// credentials. A copy would leave those credentials in the results directory.
func (r *Repo) configureExport(ctx context.Context, file, common string) error {
	own, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	text := fmt.Appendf(own, "[include]\n\tpath = %s\n", quoteSetting(filepath.Join(common, "config")))
	text = append(text, exportSettings...)
	// On a detached HEAD, the relative URL of a submodule starts at the remote origin. In the user's checkout, it
	// starts at the branch's remote, or at the checkout itself.
	if _, err := r.git(ctx, "config", "--get", "remote.origin.url"); err != nil {
		url, err := r.git(ctx, "ls-remote", "--get-url")
		url = strings.TrimSuffix(url, "\n")
		if err != nil {
			url = r.root
		}
		text = fmt.Appendf(text, "[remote \"origin\"]\n\turl = %s\n\tpushurl = /dev/null\n", quoteSetting(url))
	}
	return os.WriteFile(file, text, 0o600)
}

// quoteSetting quotes a value for a configuration file; see git-config(1).
func quoteSetting(value string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(value) + `"`
}
