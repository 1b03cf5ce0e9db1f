package countergate

import (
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
