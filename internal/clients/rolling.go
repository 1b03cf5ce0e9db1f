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
)

const (
	rollRounds = 3
	waitMax    = 500 * time.Millisecond // for an acknowledgement, above what it takes where no node stops
	defaults   = "default"              // the codec with which a producer is as its library ships it
)

// roll restarts the nodes of a new cluster one after the other, as a loop does that knows only SIGTERM and
// /readyz, under a producer of each client in turn. It gives how many clients lost a record, met an error or
// had to wait for long.
func roll(ctx context.Context, out io.Writer, dyno, dir string, clients []*client) (failed int, err error) {
	c, err := newCluster(ctx, dyno, dir, 3)
	if err != nil {
		return 0, err
	}
	if err := c.separate(ctx, dyno, nil); err != nil {
		return 0, err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "longest wait for an acknowledgement\tall nodes run\tone after the other restarts")
	for _, cl := range clients {
		if cl.mute {
			continue
		}
		s := newSession(ctx, cl, "rolling", c, len(c.nodes))
		calm, rolling, err := s.roll(ctx, dyno)
		if err == nil && rolling > calm+waitMax {
			err = errors.New("too long")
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

// roll gives the longest wait before the restarts, and that from the first one on.
func (s *session) roll(ctx context.Context, dyno string) (calm, rolling time.Duration, err error) {
	if err := s.makeTopic(); err != nil {
		return 0, 0, err
	}
	s.waits = &waits{since: map[int]time.Time{}}
	if s.producer, err = s.start("produce", []string{s.name(), defaults}, s.waits.heard); err != nil {
		return 0, 0, err
	}
	go s.send()
	for range 2 { // the first records wait for the client's start
		if calm, err = s.longest(2 * time.Second); err != nil {
			return calm, 0, err
		}
	}
	if err := s.cluster.restartInTurn(ctx, s.ctx, dyno); err != nil {
		return calm, 0, err
	}
	if rolling, err = s.longest(2 * time.Second); err != nil { // leaders are still on their way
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

// node is one of a cluster, in a process of its own.
type node struct {
	ID                   int
	Kafka, Admin, Config string
	run                  *process
}

func (n *node) logFile() string { return filepath.Join(filepath.Dir(n.Config), "dyno.log") }

func (n *node) start(ctx context.Context, dyno string) (err error) {
	serve := []string{"sh", "-c", `exec "$0" serve --config "$1" 2>>"$2"`, dyno, n.Config, n.logFile()}
	n.run, err = start(ctx, serve, func(string) {}, func(error) {})
	return err
}

// ready returns when /readyz says yes.
func (n *node) ready(ctx context.Context) error {
	return awaitOK(ctx, "http://"+n.Admin+"/readyz", n.run)
}

// awaitOK polls a URL until the server answers with status 200, or until the server's process ends.
func awaitOK(ctx context.Context, url string, server *process) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		resp, err := http.Get(url)
		if err == nil {
			_ = resp.Body.Close() // its code says all
			if resp.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-tick.C:
		case <-server.ended:
			return fmt.Errorf("wait for %s: %v ended: %w", url, server.cmd.Args, server.err)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// waits are those of a producer's records for their acknowledgements.
type waits struct {
	mu    sync.Mutex // guards what follows
	since map[int]time.Time
	most  time.Duration // of those that are over
}

func (w *waits) begin(key int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.since[key] = time.Now()
}

// heard takes a line of the producer. One that names no record that waits counts as the longest wait of all.
func (w *waits) heard(line string) {
	key, err := strconv.Atoi(line)
	if err != nil {
		key = -1
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.most = max(w.most, time.Since(w.since[key]))
	delete(w.since, key)
}

// longest is the longest wait since the last call until that time has passed.
func (s *session) longest(within time.Duration) (time.Duration, error) {
	select {
	case <-time.After(within):
	case <-s.ctx.Done():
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
