package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// This file has helpers that observe a broker process from outside, through its log, its metrics and its status.

// keepLog writes the broker's log to a file, and prints the file if the test fails.
func (b *killedBroker) keepLog(name string) {
	f, err := os.Create(name)
	if err != nil {
		b.t.Fatal(err)
	}
	b.stderr = f
	b.t.Cleanup(func() {
		f.Close()
		if text, err := os.ReadFile(name); b.t.Failed() && err == nil {
			b.t.Logf("%s:\n%s", filepath.Base(name), text)
		}
	})
}

// awaitLine waits until the log file of keepLog contains text.
func (b *killedBroker) awaitLine(ctx context.Context, text string) {
	b.t.Helper()
	name := b.stderr.(*os.File).Name()
	b.await(ctx, "its log contains "+text, func() bool {
		log, err := os.ReadFile(name)
		return err == nil && strings.Contains(string(log), text)
	})
}

// await waits until cond returns true. what describes the condition in the failure message.
func (b *killedBroker) await(ctx context.Context, what string, cond func() bool) {
	b.t.Helper()
	awaitThat(ctx, b.t, b.http+": "+what, cond)
}

func awaitThat(ctx context.Context, t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for !cond() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// metric returns the value of a metric, given its name with labels, or -1 if there is no such metric.
func (b *killedBroker) metric(ctx context.Context, name string) float64 {
	for line := range strings.Lines(b.page(ctx, "/metrics")) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			v, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			if err != nil {
				b.t.Fatalf("%s: %v", line, err)
			}
			return v
		}
	}
	return -1
}

// role is the Raft role and term of a broker's replica of a partition.
type role struct {
	Partition int32
	Role      string
	Term      int64
}

func (b *killedBroker) role(ctx context.Context, p int32) role {
	var s struct{ Partitions []role }
	if err := json.Unmarshal([]byte(b.page(ctx, "/status")), &s); err != nil {
		b.t.Fatal(err)
	}
	for _, r := range s.Partitions {
		if r.Partition == p {
			return r
		}
	}
	return role{Partition: p}
}

// page returns the response body for a path on the broker's admin address.
func (b *killedBroker) page(ctx context.Context, path string) string {
	b.t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.http+path, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return string(text)
}
