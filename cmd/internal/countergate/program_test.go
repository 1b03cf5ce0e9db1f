package countergate

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/record"
	"dyno/internal/gittest"
)

func TestStaleBinaryIsRejected(t *testing.T) {
	r := gittest.New(t)
	r.Write("a.go", "1")
	r.Commit("one")
	clean := record.Commit{Hash: r.Git("rev-parse", "HEAD")}
	dirty := record.Commit{Hash: clean.Hash, Dirty: true}
	check := func(built record.Commit, age time.Duration, want string) {
		t.Helper()
		err := checkBuild(t.Context(), r.Dir, built, time.Now().Add(-age))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	check(clean, time.Hour, "")
	check(record.Commit{Hash: "other"}, 0, "built from commit other")
	r.Write("a.go", "2")
	check(clean, -time.Hour, "a.go")
	check(dirty, time.Hour, "a.go")
	check(dirty, -time.Hour, "")
}

func TestBinaryWithARevertedChangeIsRejected(t *testing.T) {
	for want, revert := range map[string][]string{
		"wal/a.go changed": {"checkout", "wal/a.go"},
		"wal changed":      {"clean", "-f", "wal"},
	} {
		r := gittest.New(t)
		r.Write("wal/a.go", "1")
		r.Commit("one")
		r.Write("wal/a.go", "2")
		r.Write("wal/new.go", "2")
		built, at := record.Commit{Hash: r.Git("rev-parse", "HEAD"), Dirty: true}, time.Now().Add(-time.Hour)
		if err := filepath.WalkDir(filepath.Join(r.Dir, "wal"), func(path string, _ fs.DirEntry, _ error) error {
			return os.Chtimes(path, at, at)
		}); err != nil {
			t.Fatal(err)
		}
		r.Write("gate.log", "not a source")
		if err := checkBuild(t.Context(), r.Dir, built, at); err != nil {
			t.Errorf("before the revert: %v", err)
		}
		r.Git(revert...)
		if err := checkBuild(t.Context(), r.Dir, built, at); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
