package build

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"dyno/internal/sudo"
)

// stderrBytesMax limits how much of a tool's error output is kept.
const stderrBytesMax = 2 << 10

// toolError is the failure of an external tool. It keeps the start of the tool's error output, because a compiler
// prints the root cause first.
type toolError struct {
	err    error
	stderr string
}

func (e *toolError) Error() string {
	if e.stderr == "" {
		return e.err.Error()
	}
	return e.stderr
}

func (e *toolError) Unwrap() error { return e.err }

// runTool runs a tool in dir and returns its standard output unchanged. The tool runs in its own session, so that
// cancelling ctx also kills its children, such as compilers. The session has no terminal, so a password prompt fails
// instead of hanging. Errors: ctx.Err(), ErrTool if the tool is not installed, and *toolError.
func runTool(ctx context.Context, dir string, env []string, argv ...string) (string, error) {
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Env = env
	cmd.Stdout = &out
	cmd.Stderr = &errs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	err := cmd.Run()
	switch {
	case err == nil:
		return out.String(), nil
	case ctx.Err() != nil:
		return "", ctx.Err()
	case errors.Is(err, exec.ErrNotFound) && sudo.Active():
		return "", fmt.Errorf(`%w: %s is not in sudo's PATH: start dyno with sudo env "PATH=$PATH:/usr/sbin"`,
			ErrTool, argv[0])
	case errors.Is(err, exec.ErrNotFound):
		return "", fmt.Errorf("%w: %s is not installed", ErrTool, argv[0])
	}
	stderr := strings.TrimSpace(errs.String())
	if len(stderr) > stderrBytesMax {
		stderr = stderr[:stderrBytesMax] + " …"
	}
	return "", &toolError{err, strings.ToValidUTF8(stderr, "?")}
}

// gitLocal lists the environment variables that bind git to one repository or to a part of it. Git sets them for its
// hooks, so a git command started from a hook would otherwise use the wrong repository. Configuration variables such as
// GIT_CONFIG_COUNT are not listed, because the user may rely on them to mark a directory as safe. Source: git rev-parse
// --local-env-vars, git(1).
var gitLocal = []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_IMPLICIT_WORK_TREE", "GIT_COMMON_DIR", "GIT_INDEX_FILE",
	"GIT_PREFIX",
	"GIT_OBJECT_DIRECTORY", "GIT_ALTERNATE_OBJECT_DIRECTORIES", "GIT_SHALLOW_FILE", "GIT_GRAFT_FILE",
	"GIT_REPLACE_REF_BASE",
	"GIT_NO_REPLACE_OBJECTS", "GIT_NAMESPACE", "GIT_CONFIG",
	"GIT_LITERAL_PATHSPECS", "GIT_GLOB_PATHSPECS", "GIT_NOGLOB_PATHSPECS", "GIT_ICASE_PATHSPECS"}

// environ returns this process's environment without the gitLocal variables, and appends the given entries.
func environ(more ...string) []string {
	env := slices.DeleteFunc(os.Environ(), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.Contains(gitLocal, name)
	})
	return append(env, more...)
}

// These settings override the user's configuration for every git command. They disable translated messages, optional
// locks, prompts, hooks, the file system monitor and the recursion into submodules. Other settings cannot change the
// output, because this package uses only plumbing commands with explicit formats.
var (
	gitEnv  = []string{"LC_ALL=C", "GIT_OPTIONAL_LOCKS=0", "GIT_TERMINAL_PROMPT=0"}
	gitArgv = []string{"git", "-c", "core.hooksPath=/dev/null", "-c", "core.fsmonitor=false",
		"-c", "submodule.recurse=false"}
)

// offline holds the environment variables that stop git from fetching the objects that a partial clone lacks. The first
// variable requires git 2.45 or later.
var offline = []string{"GIT_NO_LAZY_FETCH=1", "GIT_ALLOW_PROTOCOL="}

// runGit runs git in dir with the additional environment variables env, and returns its output unchanged. All git
// commands go through this function. Errors: ctx.Err(), ErrTool if git is not installed, ErrOwner, and *toolError.
func runGit(ctx context.Context, dir string, env []string, args ...string) (string, error) {
	out, err := runTool(ctx, dir, environ(slices.Concat(gitEnv, env)...), slices.Concat(gitArgv, args)...)
	if failed, ok := errors.AsType[*toolError](err); ok {
		if refused := ownershipError(failed.stderr); refused != nil {
			return "", refused
		}
	}
	return out, err
}

// ownershipError returns ErrOwner if git's error output rejects the checkout because of its owner, and nil otherwise.
// The error repeats the command that git suggests.
func ownershipError(stderr string) error {
	const allow = "git config --global --add safe.directory "
	why, _, _ := strings.Cut(stderr, "\n")
	_, dir, ok := strings.Cut(stderr, allow)
	if !ok {
		return nil
	}
	dir, _, _ = strings.Cut(dir, "\n")
	return fmt.Errorf("%w (%s): if you trust its contents, run `%s%s`", ErrOwner, why, allow, dir)
}

// git runs a git command in the repository without fetching anything.
func (r *Repo) git(ctx context.Context, args ...string) (string, error) {
	return runGit(ctx, r.root, offline, args...)
}

// gitContent runs a git command that reads file contents. In a partial clone, git fetches missing contents from the
// remote, as it does for any checkout. If that fetch fails, the error is ErrAbsent.
func (r *Repo) gitContent(ctx context.Context, env []string, args ...string) (string, error) {
	out, err := runGit(ctx, r.root, env, args...)
	if failed, ok := errors.AsType[*toolError](err); ok && strings.Contains(failed.stderr, "promisor remote") {
		return "", fmt.Errorf("%w: this clone is partial, and git could not fetch the missing objects: check that "+
			"`git fetch` works (%w)", ErrAbsent, err)
	}
	return out, err
}
