package main

import (
	"runtime"
	"testing"

	"dyno/bench/record"
)

func TestDescribe(t *testing.T) {
	const hash = "4d8aaf6c1f2e3d4c5b6a79880716253443526170"
	platform := ", " + runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH
	for _, c := range []struct {
		version string
		commit  record.Commit
		want    string
	}{
		{"v1.2.3", record.Commit{Hash: hash}, "dyno v1.2.3, commit 4d8aaf6c1f2e"},
		{"v1.2.4-0.20261221150000-4d8aaf6c1f2e+dirty", record.Commit{Hash: hash, Dirty: true},
			"dyno v1.2.4-0.20261221150000-4d8aaf6c1f2e, commit 4d8aaf6c1f2e, with changes"},
		{"(devel)", record.Commit{Hash: hash}, "dyno commit 4d8aaf6c1f2e"},
		{"(devel)", record.Commit{Hash: record.Unknown}, "dyno of an unknown commit"},
		{"", record.Commit{Hash: "abc"}, "dyno commit abc"},
	} {
		if got := describe(c.version, c.commit); got != c.want+platform {
			t.Errorf("%s: %q", c.version, got)
		}
	}
}
