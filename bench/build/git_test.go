package build

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dyno/internal/gittest"
)

// file writes a file for git to read, or to run, and returns its path.
func file(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// signer is a fake gpg that accepts every signature.
const signer = `#!/bin/sh
case " $* " in
*" --verify "*) echo "gpg: Good signature from somebody" >&2; printf '\n[GNUPG:] GOODSIG 1 somebody\n' ;;
*) cat >/dev/null; printf -- '-----BEGIN PGP SIGNATURE-----\n\nabc\n-----END PGP SIGNATURE-----\n'
   printf '\n[GNUPG:] SIG_CREATED \n' >&2 ;;
esac`

// spiteful is a git configuration with realistic but inconvenient settings. Its format verbs take a signer, a program
// that must never run, and an attributes file.
const spiteful = `
[user]
	useConfigOnly = true
[commit]
	gpgSign = true
[gpg]
	program = %[1]s
[log]
	showSignature = true
	date = relative
	decorate = full
	follow = true
	abbrevCommit = true
	diffMerges = on
[color]
	ui = always
[column]
	ui = always
[core]
	pager = %[2]s
	editor = %[2]s
	fsmonitor = %[2]s
	hooksPath = %[3]s
	attributesFile = %[4]s
	quotePath = true
	autocrlf = true
	eol = crlf
	splitIndex = true
	untrackedCache = true
	warnAmbiguousRefs = false
[pager]
	log = %[2]s
	status = %[2]s
	rev-list = %[2]s
[alias]
	status = !%[2]s
	rev-list = !%[2]s
	read-tree = !%[2]s
[diff]
	external = %[2]s
	noprefix = true
	renames = copies
[format]
	pretty = %%h %%ar
[i18n]
	logOutputEncoding = ISO-8859-1
[status]
	showUntrackedFiles = no
	short = true
	branch = true
	showStash = true
	relativePaths = true
[advice]
	detachedHead = true
`

// files lists the files below dir, using say to describe each one.
func (r toy) files(dir string, say func(path string, d fs.DirEntry) (string, error)) string {
	r.T.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var said string
			said, err = say(path, d)
			fmt.Fprintln(&all, strings.TrimPrefix(path, dir), said)
		}
		return err
	})
	if err != nil {
		r.T.Fatal(err)
	}
	return all.String()
}

// written lists the modification times of the repository's files.
func (r toy) written() string {
	return r.files(filepath.Join(r.Dir, ".git"), func(_ string, d fs.DirEntry) (string, error) {
		info, err := d.Info()
		if err != nil {
			return "", err
		}
		return fmt.Sprint(info.ModTime(), info.Size()), nil
	})
}

// told returns the results of all queries to a repository as text.
func (r toy) told() string {
	r.T.Helper()
	ctx, repo, base, head := r.T.Context(), r.open(), r.resolve("base"), r.resolve("HEAD")
	lines, err := repo.History(ctx, base, head)
	text, fileErr := repo.File(ctx, base, "cmd/toy/main.go")
	_, absent := repo.File(ctx, base, "no such file")
	tree := r.checkout(r.builder(r.T.TempDir()), "HEAD")
	if err := errors.Join(err, fileErr, os.RemoveAll(filepath.Join(tree.path, ".git"))); err != nil ||
		!errors.Is(absent, fs.ErrNotExist) {
		r.T.Fatal(err, absent)
	}
	laidOut := r.files(tree.path, func(path string, _ fs.DirEntry) (string, error) {
		text, err := os.ReadFile(path)
		return fmt.Sprintf("%q", text), err
	})
	return fmt.Sprintln(base, head, lines, string(text), absent, repo.RequireClean(ctx), laidOut,
		tree.Link(ctx, 1, filepath.Join(r.T.TempDir(), "toy")))
}

// The results do not depend on the user's git settings or on the working directory. No program configured by the user
// runs, and the repository is not modified.
func TestSettingsOfTheUserChangeNothing(t *testing.T) {
	r := newToy(t)
	r.Write("büro.txt", "ä\n")
	r.Write(".gitattributes", "*.txt text\n")
	sign := file(t, signer)
	r.Git("add", "--all")
	r.Git("-c", "gpg.program="+sign, "commit", "--quiet", "-S", "-m", "grün, signed")
	r.Write("cmd/toy/büro.go", "package main\n") // RequireClean reports this file
	plain := r.told()
	if !strings.Contains(plain, "grün, signed") || !strings.Contains(plain, "cmd/toy/büro.go: commit them") ||
		!strings.Contains(plain, "/go.mod \"module toy\\n") {
		t.Fatalf("told:\n%s", plain)
	}

	ran := filepath.Join(t.TempDir(), "ran")
	nobody := file(t, "#!/bin/sh\necho \"$0 $*\" >>'"+ran+"'; exit 1\n")
	hooks := t.TempDir()
	for _, hook := range []string{"post-checkout", "post-index-change", "reference-transaction"} {
		if err := os.Symlink(nobody, filepath.Join(hooks, hook)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("GIT_CONFIG_GLOBAL",
		file(t, fmt.Sprintf(spiteful, sign, nobody, hooks, file(t, "* text eol=crlf diff=words\n"))))
	elsewhere := filepath.Join(t.TempDir(), "elsewhere")
	for _, name := range []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_OBJECT_DIRECTORY",
		"GIT_COMMON_DIR"} {
		t.Setenv(name, elsewhere)
	}
	for name, value := range map[string]string{"GIT_PREFIX": "cmd/", "GIT_NAMESPACE": "other",
		"GIT_EXTERNAL_DIFF": nobody, "GIT_PAGER": nobody,
		"GIT_ICASE_PATHSPECS": "1", "LC_ALL": "de_DE.UTF-8", "LANGUAGE": "de"} {
		t.Setenv(name, value)
	}
	before := r.written()
	if told := r.told(); told != plain {
		t.Errorf("with settings:\n%s\nwithout:\n%s", told, plain)
	}
	if after := r.written(); after != before {
		t.Errorf("the repository was modified:\n%s\nbefore:\n%s", after, before)
	}
	if said, err := os.ReadFile(ran); err == nil {
		t.Errorf("programs configured by the user ran:\n%s", said)
	}
}

// builds checks that the checkout resolves to the expected head, is clean, and builds in a directory inside the
// checkout, as it does by default.
func (r toy) builds(head string) {
	r.T.Helper()
	if err := r.open().RequireClean(r.T.Context()); err != nil {
		r.T.Error(err)
	}
	if c := r.resolve("HEAD"); c.Hash != head {
		r.T.Errorf("HEAD is %v, want %s", c, head)
	}
	r.link(r.builder(filepath.Join(r.Dir, "results")), "HEAD", 0)
}

// Every kind of checkout builds its own commit, regardless of its location.
func TestCheckoutsOfEveryKind(t *testing.T) {
	r := newToy(t)
	r.Write("left/out.go", "package left\n")
	r.commit("next", toyMain+"\n")
	head := r.Git("rev-parse", "HEAD")
	for name, make := range map[string]func(c toy){
		"clone": func(c toy) { c.Git("clone", "--quiet", r.Dir, ".") },
		"detached": func(c toy) {
			c.Git("clone", "--quiet", r.Dir, ".")
			c.Git("checkout", "--quiet", "--detach", "HEAD")
		},
		"linked": func(c toy) { r.Git("worktree", "add", "--quiet", "--detach", c.Dir) },
		"submodule": func(c toy) {
			c.Git("init", "--quiet")
			c.Git("-c", "protocol.file.allow=always", "submodule", "--quiet", "add", r.Dir, "third party/dyno")
			c.Git("commit", "--quiet", "-m", "around")
			c.Dir = filepath.Join(c.Dir, "third party/dyno")
		},
		"sparse": func(c toy) { // cmd/toy is not checked out but must still build
			c.Git("clone", "--quiet", "--sparse", r.Dir, ".")
			c.Git("sparse-checkout", "set", "--sparse-index", "left")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := toy{&gittest.Repo{T: t, Dir: filepath.Join(t.TempDir(), `it's a "büild" of $HOME; -x`)}}
			if err := os.Mkdir(c.Dir, 0o755); err != nil {
				t.Fatal(err)
			}
			make(c)
			c.builds(head)
		})
	}
}

var inBackticks = regexp.MustCompile("`git (fetch [^`]*)`")

// If a clone lacks a commit, the error suggests a command, and that command fetches the commit.
func TestWhatACloneLacks(t *testing.T) {
	r := newToy(t)
	r.commit("next", toyMain+"\n")
	r.Git("branch", "-M", "trunk")
	r.Git("checkout", "--quiet", "-b", "side", "base")
	r.commit("aside", toyMain+"\n\n")
	r.Git("checkout", "--quiet", "trunk")
	base, side := r.Git("rev-parse", "base"), r.Git("rev-parse", "side")
	for _, c := range []struct {
		depth string
		rev   string
		want  string // the commit
		then  string // the commit's name after the command has run
	}{
		{"--depth=1", "HEAD~1", base, "HEAD~1"},
		{"--depth=1", base[:9], base, base[:9]},
		{"--depth=1", base, base, base},
		{"--depth=1", "base", base, "FETCH_HEAD"},
		{"--depth=1", "side", side, "FETCH_HEAD"},
		{"--single-branch", side, side, side},
		{"--single-branch", "side", side, "FETCH_HEAD"},
	} {
		clone := r.clone(c.depth)
		_, err := clone.open().Resolve(t.Context(), c.rev)
		way := inBackticks.FindStringSubmatch(fmt.Sprint(err))
		if !errors.Is(err, ErrNoRevision) || way == nil ||
			strings.Contains(err.Error(), "fetch-depth: 0") != (c.depth == "--depth=1") {
			t.Errorf("%s in a clone with %s: %v", c.rev, c.depth, err)
			continue
		}
		clone.Git(strings.Fields(way[1])...)
		if got := clone.resolve(c.then); got.Hash != c.want {
			t.Errorf("%s after git %s: %v", c.then, way[1], got)
		}
	}
	if _, err := r.clone().open().Resolve(t.Context(), "side"); !errors.Is(err, ErrNoRevision) ||
		!strings.Contains(err.Error(), "remote branch origin/side") {
		t.Errorf("a branch that only the remote has: %v", err)
	}
}

// History fails if a shallow clone lacks the commits between base and head.
func TestHistoryOfAShallowClone(t *testing.T) {
	r := newToy(t)
	r.commit("next", toyMain+"\n")
	r.commit("last", toyMain+"\n\n")
	clone := r.clone("--depth=1")
	clone.Git("fetch", "--quiet", "--depth=1", "origin", "tag", "base")
	base, head := clone.resolve("base"), clone.resolve("HEAD")
	if lines, err := clone.open().History(t.Context(), base, head); !errors.Is(err, ErrNoRevision) ||
		!strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("%v, %v", lines, err)
	}
	clone.Git("fetch", "--quiet", "--unshallow")
	if lines, err := clone.open().History(t.Context(), base, head); err != nil || len(lines) != 2 ||
		lines[0].Subject != "next" || lines[1].Subject != "last" {
		t.Errorf("%v, %v", lines, err)
	}
	if _, err := clone.open().History(t.Context(), head, base); !errors.Is(err, ErrNoRevision) ||
		strings.Contains(err.Error(), "shallow") {
		t.Errorf("base and head swapped: %v", err)
	}
}

// A partial clone fetches the files of a commit that is built, and nothing else.
func TestPartialClone(t *testing.T) {
	r := newToy(t)
	r.Write("first.txt", "only at first\n")
	r.commit("next", toyMain+"\n")
	r.Git("rm", "--quiet", "first.txt")
	r.commit("last", toyMain+"\n\n")
	r.Git("config", "uploadpack.allowFilter", "true")
	clone, asked := r.clone("--filter=blob:none"), filepath.Join(t.TempDir(), "asked")
	clone.Git("config", "remote.origin.uploadpack", "echo once >>'"+asked+"'; git-upload-pack")
	t.Setenv("GIT_CONFIG_GLOBAL", file(t, "[protocol \"file\"]\n\tallow = always\n"))
	if _, err := clone.open().Resolve(t.Context(), strings.Repeat("a", 40)); !errors.Is(err, ErrNoRevision) {
		t.Errorf("a nonexistent hash: %v", err)
	}
	base := clone.resolve("base")
	if said, err := os.ReadFile(asked); err == nil {
		t.Errorf("resolving a revision contacted the remote: %s", said)
	}
	b := clone.builder(t.TempDir())
	if text, err := os.ReadFile(filepath.Join(clone.checkout(b, "next").path, "first.txt")); err != nil ||
		string(text) != "only at first\n" {
		t.Errorf("a file of the remote: %q, %v", text, err)
	}
	if said, err := os.ReadFile(asked); err != nil || string(said) != "once\n" {
		t.Errorf("asked %q, want once for all files: %v", said, err)
	}
	if err := os.Rename(r.Dir, r.Dir+"-gone"); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Checkout(t.Context(), base); !errors.Is(err, ErrAbsent) ||
		!strings.Contains(err.Error(), "check that `git fetch` works") {
		t.Errorf("without the remote: %v", err)
	}
	if _, err := clone.open().File(t.Context(), base, "cmd/toy/main.go"); !errors.Is(err, ErrAbsent) ||
		errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a file without the remote: %v", err)
	}
}

// A checkout that another user owns is rejected with git's reason and the command that allows it. The package never
// runs that command itself.
func TestCheckoutOfAnotherUser(t *testing.T) {
	r, settings := newToy(t), file(t, "")
	t.Setenv("GIT_CONFIG_GLOBAL", settings)
	t.Setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1") // git's own test hook for this case
	_, err := Open(t.Context(), r.Dir)
	allow := regexp.MustCompile("`git (config --global --add safe.directory .*)`").FindStringSubmatch(fmt.Sprint(err))
	if !errors.Is(err, ErrOwner) || !strings.Contains(err.Error(), "dubious ownership") || allow == nil {
		t.Fatalf("%v", err)
	}
	if text, err := os.ReadFile(settings); err != nil || len(text) > 0 {
		t.Errorf("the checkout was marked as safe: %s, %v", text, err)
	}
	r.Git(strings.Fields(strings.Replace(allow[1], "--global", "--file "+settings, 1))...)
	r.builds(r.Git("rev-parse", "HEAD"))
}
