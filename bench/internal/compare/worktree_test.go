package compare_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench/build"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/labtest"
)

func TestUncommittedChangesAreTheHead(t *testing.T) {
	repo := labtest.ToyRepo(t)
	opt, cfg, _ := labtest.ToyCompare(t, repo, "")
	repo.Git("checkout", "--quiet", cfg.Base)
	cfg.WorkingTree, opt.Results = true, filepath.Join(repo.Dir, "not ignored")
	said := "uncommitted changes on " + repo.Git("rev-parse", "--short=10", "HEAD")
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(opt.Results, filepath.Join(path...)))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	repo.Git("restore", "--source=comments", ".")
	if v, err := compare.Run(t.Context(), opt, cfg); err != nil || !v.Identical {
		t.Fatalf("new comments: %+v, %v", v, err)
	}
	wantWords(t, "the verdict", read(conclusion.VerdictFile), said)

	repo.Git("restore", "--source=slower", ".")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg.Looks = []int{48}
	cfg.Judge = afterBlocks(2, func(blocks int) {
		if blocks == 1 {
			cancel()
		}
	})
	if _, err := compare.Run(ctx, opt, cfg); !errors.Is(err, context.Canceled) {
		t.Fatalf("interrupted: %v", err)
	}
	repo.Write("not ignored/another/run.json", "{}")
	cfg.Judge = afterBlocks(1, nil)
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	wantWords(t, "the output", opt.Out.(*strings.Builder).String(), "head "+said, "from an interrupted invocation")
	wantWords(t, "the summary", read(conclusion.SummaryFile), said)
	wantWords(t, "the result", read(v.Result, "run.json"), said, `"dirty": true`)

	opt.Record = true
	for _, cfg.Head = range []string{"", v.Head} {
		if _, err := compare.Run(t.Context(), opt, cfg); !errors.Is(err, build.ErrDirty) {
			t.Errorf("recording head %q: %v", cfg.Head, err)
		}
	}
}

func TestUncommittedChangesOfAnotherBroker(t *testing.T) {
	opt, cfg, repo := projectComparison(t, "fine")
	cfg.WorkingTree = true
	repo.Write("mode", "unbuildable\n")
	if _, err := compare.Run(t.Context(), opt, cfg); !errors.Is(err, build.ErrBuild) ||
		!strings.Contains(err.Error(), "head: uncommitted changes on") {
		t.Errorf("the working tree was not built: %v", err)
	}
	cfg.Head = "HEAD"
	if v, err := compare.Run(t.Context(), opt, cfg); err != nil || !v.Identical || len(v.Notes) > 0 {
		t.Errorf("--head HEAD: %+v, %v", v, err)
	}
}
