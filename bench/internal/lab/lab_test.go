package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// Cautions for the whole run are always listed. If other cautions are dropped, the result states how many.
func TestCautionsOfTheWholeRunAreTold(t *testing.T) {
	l := &Lab{Opt: &Options{}}
	for i := range cautionsMax + 3 {
		l.Caution(fmt.Sprintf("caution %d", i))
	}
	l.CautionLast("half of it is old")
	l.Env.Before = machine.ReadPressures() // simulates a machine whose CPU time was all stolen
	l.Env.Before.StealTicks -= l.Env.Before.TotalTicks
	l.Env.Before.TotalTicks -= 100
	var run record.Run
	l.Finish(&run)
	text := strings.Join(run.Notes, "\n")
	for _, word := range []string{"caution 19", "\n3 more cautions were omitted", "\nhalf of it is old",
		"\nthe hypervisor stole "} {
		if !strings.Contains(text, word) {
			t.Errorf("%q is not in\n%s", word, text)
		}
	}
	if len(run.Notes) != cautionsMax+3 {
		t.Errorf("%d notes", len(run.Notes))
	}
}

func TestQueuedLabWaitsForTheLock(t *testing.T) {
	var said strings.Builder
	opt := &Options{Queue: true, Err: &said}
	opt.Lock = fmt.Sprintf("@dyno-lab-test-queue-%d", os.Getpid())
	first, err := Acquire(opt.Lock)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		time.AfterFunc(time.Minute, func() { _ = first.Close() })
		second, err := acquireInTurn(t.Context(), opt)
		if err != nil || time.Since(start) < time.Minute || strings.Count(said.String(), "waiting") != 1 {
			t.Fatalf("got %v after %v, with the output %q", err, time.Since(start), said.String())
		}
		_ = second.Close()
	})
}

func TestSecondLabIsTurnedAway(t *testing.T) {
	name := fmt.Sprintf("@dyno-lab-test-lock-%d", os.Getpid())
	first, err := Acquire(name)
	if err != nil {
		t.Fatal(err)
	}
	_, err = Acquire(name)
	if !errors.Is(err, process.ErrBusy) || !strings.Contains(err.Error(), "process ") ||
		!strings.Contains(err.Error(), os.Args[0][:8]) {
		t.Errorf("second lab: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Acquire(name)
	if err != nil {
		t.Fatalf("after release: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestLabRemovesOnlyWhatItMade(t *testing.T) {
	root := t.TempDir()
	own := filepath.Join(root, WorkName)
	if err := os.MkdirAll(filepath.Join(own, "thesis"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := NewWorkDir(root); !errors.Is(err, process.ErrUsage) {
		t.Errorf("a directory that no lab created was accepted: %v", err)
	}
	if err := os.Remove(filepath.Join(own, "thesis")); err != nil {
		t.Fatal(err)
	}
	for i := range 3 { // each iteration finds the leftovers of a killed lab
		w, err := NewWorkDir(root)
		if err != nil {
			t.Fatal(err)
		}
		if dir, err := w.Fresh(); err != nil || filepath.Base(dir) != "000001" {
			t.Errorf("%s, %v", dir, err)
		}
		if i == 2 {
			err = w.Close()
		}
		if left, rerr := os.ReadDir(root); err != nil || rerr != nil || i == 2 && len(left) > 0 {
			// a pre-existing root is kept
			t.Errorf("%v, %v: left behind %v", err, rerr, left)
		}
	}
}

func TestRecordedRunNeedsACommit(t *testing.T) {
	for _, source := range []record.Commit{{Hash: record.Unknown}, {Hash: strings.Repeat("a", 40), Dirty: true}} {
		opt := Options{Results: t.TempDir(), Record: true, settings: settings{Source: source}}
		if _, err := Open(t.Context(), &opt, 1, 1); !errors.Is(err, process.ErrUsage) ||
			!strings.Contains(err.Error(), "make build") {
			t.Errorf("%+v: %v", source, err)
		}
	}
}

// An unwritable results directory is reported before the run, even if the data directory is elsewhere.
func TestRunWithoutAPlaceForItsResultIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	opt := Options{Results: filepath.Join(file, "results"), Data: t.TempDir(), Err: io.Discard}
	opt.Lock, opt.Quiet = fmt.Sprintf("@dyno-lab-test-place-%d", os.Getpid()), machine.AnyLoad
	l, err := Open(t.Context(), &opt, 0, 1)
	if err == nil {
		err = l.Close()
		t.Errorf("the run started although its result cannot be written: %v", err)
	} else if !strings.Contains(err.Error(), opt.Results) {
		t.Error(err)
	}
}

func TestFullDiskIsRefused(t *testing.T) {
	err := RequireFree(t.TempDir(), 1<<60)
	if !errors.Is(err, process.ErrNoSpace) || !strings.Contains(err.Error(), "--data") {
		t.Errorf("got %v", err)
	}
	if err := RequireFree(t.TempDir(), 1); err != nil {
		t.Errorf("one byte: %v", err)
	}
}

func TestFullDiskDuringTheRunIsNamed(t *testing.T) {
	other := errors.New("other")
	if err := BlameDisk(t.TempDir(), other); err != other {
		t.Errorf("a disk with room was blamed: %v", err)
	}
	err := blameDiskBelow(1<<60, t.TempDir(), other)
	if !errors.Is(err, process.ErrNoSpace) || !errors.Is(err, other) {
		t.Errorf("a disk without room was not blamed: %v", err)
	}
}

func TestQuietWaitEnds(t *testing.T) {
	never := machine.QuietRule{Share: -1, Window: time.Millisecond, WaitMax: 5 * time.Millisecond}
	if _, err := requireQuiet(t.Context(), never, true); !errors.Is(err, process.ErrBusy) {
		t.Errorf("a recorded run on a busy machine: %v", err)
	}
	caution, err := requireQuiet(t.Context(), never, false)
	if err != nil || !strings.Contains(caution, "other work uses") {
		t.Errorf("a local run on a busy machine: %q, %v", caution, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := machine.WaitQuiet(ctx, never); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}
