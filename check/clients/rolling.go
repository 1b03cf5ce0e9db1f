package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"sync"
	"text/tabwriter"
	"time"

	"dyno/internal/proc"
)

const (
	rollRounds = 3
	waitMax    = 500 * time.Millisecond // maximum increase in acknowledgement latency that the restarts may cause
	defaults   = "default"              // the codec argument that keeps all of a library's defaults
)

// roll restarts the nodes of a new cluster one at a time, using only SIGTERM and /readyz. It repeats this rolling
// restart for each client, while the client's producer is sending. It returns the number of clients that lost a record,
// got an error or waited too long for an acknowledgement.
func roll(ctx context.Context, out io.Writer, dyno, dir string, clients []*client) (failed int, err error) {
	c, err := newCluster(ctx, dyno, dir, 3)
	if err != nil {
		return 0, err
	}
	if err := c.separate(ctx, dyno, nil); err != nil {
		return 0, err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "longest wait for an acknowledgement\twithout restarts\tduring a rolling restart")
	for _, cl := range clients {
		if cl.noAcks {
			continue
		}
		s := newSession(ctx, cl, "rolling", c, len(c.nodes))
		calm, rolling, err := s.roll(ctx, dyno)
		if err == nil && rolling > calm+waitMax {
			err = fmt.Errorf("the restarts delayed an acknowledgement by more than %v", waitMax)
		}
		fmt.Fprintf(table, "%s\t%v\t%v", cl.version, calm.Round(time.Millisecond), rolling.Round(time.Millisecond))
		if err != nil {
			failed++
			fmt.Fprintf(table, "\tFAIL: %v", err)
		}
		fmt.Fprintln(table)
		s.fail(err)
	}
	return failed, errors.Join(c.stopNodes(), table.Flush())
}

// roll restarts the nodes while the session's producer is sending. It returns the longest wait for an acknowledgement
// before the restarts, and the longest wait since the restarts began.
func (s *session) roll(ctx context.Context, dyno string) (calm, rolling time.Duration, err error) {
	if err := s.makeTopic(); err != nil {
		return 0, 0, err
	}
	s.waits = &waits{since: map[int]time.Time{}}
	if s.producer, err = s.start("produce", []string{s.name(), defaults}, s.waits.acknowledged); err != nil {
		return 0, 0, err
	}
	go s.send()
	for range 2 { // measure twice, because the first measurement includes the client's startup
		if calm, err = s.longest(2 * time.Second); err != nil {
			return calm, 0, err
		}
	}
	if err := s.cluster.restartInTurn(ctx, s.ctx, dyno); err != nil {
		return calm, 0, err
	}
	if rolling, err = s.longest(2 * time.Second); err != nil { // also covers the later leadership transfers
		return calm, rolling, err
	}
	stored, err := s.written()
	if err != nil {
		return calm, rolling, err
	}
	if s.client.repeats {
		return calm, rolling, stored.lost(int(s.sent.Load()))
	}
	return calm, rolling, stored.once(int(s.sent.Load()))
}

// node is a cluster node that runs in its own process.
type node struct {
	ID                   int
	Kafka, Admin, Config string
	run                  *process
}

func (n *node) logFile() string { return filepath.Join(filepath.Dir(n.Config), "dyno.log") }

func (n *node) start(ctx context.Context, dyno string) (err error) {
	serve := []string{"sh", "-c", `exec "$0" serve --config "$1" 2>>"$2"`, dyno, n.Config, n.logFile()}
	n.run, err = start(ctx, serve, nil)
	return err
}

// ready waits until /readyz succeeds.
func (n *node) ready(ctx context.Context) error {
	return awaitOK(ctx, "http://"+n.Admin+"/readyz", n.run)
}

// awaitOK polls a URL until the server answers with status 200, or until the server's process ends.
func awaitOK(ctx context.Context, url string, server *process) error {
	return proc.Poll(ctx, 50*time.Millisecond, func() (bool, error) {
		if server.Ended() {
			return false, fmt.Errorf("%s never became ready, because the process %v exited: %w", url, server.Cmd.Args,
				server.wait())
		}
		resp, err := http.Get(url)
		if err != nil {
			return false, nil
		}
		_ = resp.Body.Close() // only the status code matters
		return resp.StatusCode == http.StatusOK, nil
	})
}

// The waits type tracks how long a producer's records wait for their acknowledgements.
type waits struct {
	mu    sync.Mutex // guards the fields below
	since map[int]time.Time
	most  time.Duration // the longest completed wait
}

func (w *waits) begin(key int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.since[key] = time.Now()
}

// acknowledged handles a line in which the producer reports an acknowledgement. If the line names no pending record,
// the maximum possible latency is recorded.
func (w *waits) acknowledged(line string) {
	key, err := strconv.Atoi(line)
	if err != nil {
		key = -1
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.most = max(w.most, time.Since(w.since[key]))
	delete(w.since, key)
}

// longest sleeps for the given duration. It then returns the longest wait for an acknowledgement since the previous
// call, including waits that are still in progress.
func (s *session) longest(within time.Duration) (time.Duration, error) {
	if proc.Sleep(s.ctx, within) != nil {
		return 0, context.Cause(s.ctx)
	}
	w := s.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	most := w.most
	for _, since := range w.since {
		most = max(most, time.Since(since))
	}
	w.most = 0
	return most, nil
}
