package anybroker

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"

	"dyno/bench/build"
	"dyno/bench/internal/process"
)

const workflowFile = ".github/workflows/dyno.yml"

// Source says where the workflow gets dyno: from a git repository or from an archive. The values are written into the
// workflow, because GitHub passes no repository variables to a pull request from a fork. With the zero Source, the user
// fills them in.
type Source struct {
	Git     string // URL of a repository of dyno
	Ref     string // its commit, tag or branch; default the default branch
	Archive string // URL of a tar archive of dyno
	SHA256  string // the archive's checksum
}

var (
	// plainWord matches printable ASCII without spaces and braces. GitHub evaluates ${{ }} even inside quotes.
	plainWord = regexp.MustCompile(`^(\w[!-z|~]*)?$`)
	// urlStart is stricter than url.Parse, because git takes https:/host/path for an SSH address.
	urlStart = regexp.MustCompile(`^(https?://[^/:?#]|file://[^/]*/.)`)
	checksum = regexp.MustCompile(`^[0-9a-fA-F]{64}$`)
)

func (s Source) validate() error {
	switch {
	case s.Git != "" && s.Archive != "":
		return errors.New("give --dyno-git or --dyno-archive, not both")
	case s.Ref != "" && s.Git == "":
		return errors.New("--dyno-ref needs --dyno-git")
	case s.SHA256 != "" && s.Archive == "":
		return errors.New("--dyno-sha256 needs --dyno-archive")
	case s.Archive != "" && !checksum.MatchString(s.SHA256):
		return fmt.Errorf("--dyno-sha256 %q: want the archive's checksum, 64 hex digits", s.SHA256)
	case !plainWord.MatchString(s.Ref):
		return fmt.Errorf("--dyno-ref %q: want a commit, a tag or a branch", s.Ref)
	}
	return cmp.Or(checkURL("--dyno-git", s.Git), checkURL("--dyno-archive", s.Archive))
}

// checkURL accepts "" and URLs that need no login. The error omits the URL, which may contain a password.
func checkURL(flag, text string) error {
	if text == "" {
		return nil
	}
	u, err := url.Parse(text)
	needsNoLogin := err == nil && u.User == nil
	if needsNoLogin && plainWord.MatchString(text) && urlStart.MatchString(text) {
		return nil
	}
	return fmt.Errorf("%s: want an https, http or file URL without spaces, braces or a login: "+
		"a pull request from a fork has no credentials", flag)
}

// fill sets the empty variables of the workflow.
func (s Source) fill(text []byte) []byte {
	for name, value := range map[string]string{"DYNO_GIT": s.Git, "DYNO_REF": s.Ref, "DYNO_URL": s.Archive,
		"DYNO_SHA256": s.SHA256} {
		text = bytes.Replace(text, []byte(name+`: ""`), fmt.Appendf(nil, "%s: %q", name, value), 1)
	}
	return text
}

//go:embed starter
var starter embed.FS

// WriteStarterFrom writes a project file, a workload and a GitHub workflow to the repository that contains dir. The
// workflow gets dyno from the given source. It keeps the files that exist, and returns a line about each file. It
// writes nothing and returns ErrUsage if the source is invalid, or if the workflow exists and so would not get the
// source.
func WriteStarterFrom(ctx context.Context, dir string, source Source) (lines []string, err error) {
	if err := source.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", process.ErrUsage, err)
	}
	repo, err := build.Open(ctx, dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Lstat(filepath.Join(repo.Root(), workflowFile)); err == nil && source != (Source{}) {
		return nil, fmt.Errorf("%w: %s exists: set the source of dyno in that file, or remove the file first",
			process.ErrUsage, workflowFile)
	}
	for _, file := range [][2]string{{"project.yaml", ProjectFile}, {"workload.yaml", "dyno-workload.yaml"},
		{"workflow.yml", workflowFile}} {
		path := filepath.Join(repo.Root(), file[1])
		if _, err := os.Lstat(path); err == nil {
			lines = append(lines, "kept "+file[1]+", which exists")
			continue
		}
		text, err := starter.ReadFile("starter/" + file[0])
		if err = cmp.Or(err, os.MkdirAll(filepath.Dir(path), 0o755)); err == nil {
			err = os.WriteFile(path, source.fill(text), 0o644)
		}
		if err != nil {
			return lines, err
		}
		lines = append(lines, "wrote "+file[1])
		if file[1] == workflowFile && source == (Source{}) {
			lines = append(lines, "for CI: set DYNO_GIT in "+workflowFile+" to the URL of dyno's repository")
		}
	}
	return lines, nil
}
