package problem

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestBoard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged strings.Builder
		board, log := NewBoard(slog.New(slog.NewTextHandler(&logged, nil)))
		log, err := log.With("node", 1).WithGroup("part"), errors.New("no\nroom")
		attempt := func() { Attempt(log, TaskFailing, "task", err) }
		for i, step := range []struct {
			after time.Duration
			do    func()
			want  string
		}{
			{0, attempt, ""},
			{Lasting, func() {}, ""}, // One failure does not last.
			{0, attempt, "[task: no room]"},
			{0, attempt, "[task: no room]"},
			{0, func() { Attempt(log, TaskFailing, "task", nil) }, ""},
			{0, attempt, ""},
			{Memory + 1, attempt, ""},
			{0, func() { Note(log, LimitReached, "event", err) }, "[event: no room]"},
			{0, func() { Raise(log, DiskStalled, "state", err) }, "[state: no room][event: no room]"},
			{Memory + 1, func() {}, "[state: no room]"},
			{0, func() { Clear(log, DiskStalled, "state") }, ""},
			{0, func() { Raise(nil, DiskStalled, "state", err) }, ""},
			{0, func() { Round(log, TaskFailing, "rare", err) }, ""},
			{Memory + 1, func() { Round(log, TaskFailing, "rare", err) }, "[rare: no room]"},
			{0, func() { Round(log, TaskFailing, "rare", nil) }, ""},
		} {
			time.Sleep(step.after)
			step.do()
			got := ""
			for _, c := range board.List() {
				got += fmt.Sprint(c.Details)
			}
			if got != step.want {
				t.Errorf("step %d: %q, want %q", i, got, step.want)
			}
		}
		if strings.Count(logged.String(), "problem found") != 4 {
			t.Errorf("want one line for each of 4 problems:\n%s", &logged)
		}
	})
}

func TestBoardIsBounded(t *testing.T) {
	board, log := NewBoard(slog.New(slog.DiscardHandler))
	err := errors.New(strings.Repeat("é", detailBytesMax))
	for i := range casesMax + 1 {
		Raise(log, TaskFailing, fmt.Sprint(i), err)
	}
	c := board.List()[0]
	if c.Count != casesMax || len(c.Details) != DetailsMax || len(c.Details[0]) > detailBytesMax+len("…") {
		t.Errorf("%+v", c)
	}
}
