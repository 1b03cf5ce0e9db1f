package kube

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	"dyno/bench/internal/process"
	"dyno/internal/httplimit"
	"dyno/internal/textfile"

	"github.com/prometheus/procfs"
)

// probeTimeout limits a request to a probe, which delays the start of a measurement window.
const probeTimeout = 2 * time.Second

// ServeProbe reports on the other processes of a broker's pod until ctx ends.
func ServeProbe(ctx context.Context) error {
	ip := os.Getenv(envIP)
	if ip == "" {
		return errors.New("a probe runs only in a broker's pod of a comparison of images")
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /cpu", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, process.CPUWithChildren(neighbours()))
	})
	mux.HandleFunc("GET /commit", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, commitOf(neighbours()))
	})
	server := httplimit.NewServer(mux)
	server.Addr = net.JoinHostPort(ip, probePort)
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	err := server.ListenAndServe()
	if ctx.Err() == nil {
		return err
	}
	return nil
}

// neighbours lists the processes that this process can see, without itself.
func neighbours() (list []procfs.ProcStat) {
	all, _ := procfs.AllProcs() // a CPU time of 0 makes the run invalid
	for _, p := range all {
		if stat, err := p.Stat(); err == nil && p.PID != os.Getpid() {
			list = append(list, stat)
		}
	}
	return list
}

// commitOf returns the commit that Go has stamped into the program of the busiest process, or "".
func commitOf(processes []procfs.ProcStat) (commit string) {
	var busiest procfs.ProcStat
	for _, p := range processes {
		if p.CPUTime() >= busiest.CPUTime() {
			busiest = p
		}
	}
	info, err := buildinfo.ReadFile(fmt.Sprintf("/proc/%d/exe", busiest.PID))
	if err != nil {
		return ""
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			commit = s.Value + commit
		} else if s.Key == "vcs.modified" && s.Value == "true" {
			commit += " with uncommitted changes"
		}
	}
	return commit
}

func (d *Deployment) askProbe(ctx context.Context, b Broker, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	text, err := send(ctx, d.probes, http.MethodGet, "http://"+net.JoinHostPort(b.ip, probePort)+path, http.Header{},
		nil)
	return textfile.PrintableLine(string(text)), err
}

// CPU returns the CPU seconds that the broker's pod has used without its probe, or NaN if the probe does not answer.
// It is safe for concurrent use.
func (d *Deployment) CPU(ctx context.Context, b Broker) float64 {
	text, err := d.askProbe(ctx, b, "/cpu")
	if seconds, parseErr := strconv.ParseFloat(text, 64); err == nil && parseErr == nil {
		return seconds
	}
	return math.NaN()
}

// Commit returns the commit of a running broker, or "" if its program does not say.
func (d *Deployment) Commit(ctx context.Context, b Broker) (string, error) {
	commit, err := d.askProbe(ctx, b, "/commit")
	if err != nil {
		return "", fmt.Errorf("the probe in pod %s does not answer: %w", b.pod, err)
	}
	return commit, nil
}
