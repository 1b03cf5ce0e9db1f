package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestReadyFollowsThePhases(t *testing.T) {
	s := NewState(slog.New(slog.DiscardHandler))
	s.SetProgress("step %d", 2)
	if err := s.Ready(); !errors.Is(err, ErrNotReady) || !strings.HasSuffix(err.Error(), "step 2") || s.Err() != nil {
		t.Errorf("while starting: Ready returned %v, Err %v", err, s.Err())
	}
	s.SetServing(true)
	if err := s.Ready(); err != nil {
		t.Errorf("while serving: %v", err)
	}
	first := errors.New("first")
	s.Fail(first)
	s.Fail(errors.New("second"))
	if s.Ready() != first || s.Err() != first || s.Context().Err() == nil {
		t.Errorf("after two failures: Ready returned %v, Err %v", s.Ready(), s.Err())
	}
}

func TestRemovalIsNotLoggedAsAFailure(t *testing.T) {
	for _, c := range []struct {
		serving bool
		err     error
		want    string
	}{
		{true, fmt.Errorf("%w: advice", ErrNotMember), `level=INFO msg="the node was removed`},
		{false, ErrNotMember, `level=ERROR msg="node failed"`},
		{true, errors.New("disk"), `level=ERROR msg="node failed"`},
	} {
		var log strings.Builder
		s := NewState(slog.New(slog.NewTextHandler(&log, nil)))
		s.SetServing(c.serving)
		s.Fail(c.err)
		if !strings.Contains(log.String(), c.want) || strings.Count(log.String(), "\n") != 1 || s.Err() != c.err {
			t.Errorf("serving %v, %v: logged %q, want %q", c.serving, c.err, log.String(), c.want)
		}
	}
}

func TestCloseWaitsForTheRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started, finished atomic.Int64
		l := Every(time.Second, func(ctx context.Context) {
			if started.Add(1) == 3 {
				<-ctx.Done()
				time.Sleep(time.Millisecond)
			}
			finished.Add(1)
		})
		time.Sleep(3*time.Second + time.Millisecond)
		_ = l.Close()
		if started.Load() != 3 || finished.Load() != 3 {
			t.Errorf("%d rounds started and %d finished, want 3 and 3", started.Load(), finished.Load())
		}
	})
}

func TestSignalKeepsOneNotification(t *testing.T) {
	s := NewSignal()
	s.Notify()
	s.Notify()
	if len(s) != 1 {
		t.Errorf("%d notifications are pending, want 1", len(s))
	}
}
