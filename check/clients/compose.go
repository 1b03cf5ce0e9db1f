package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// The functional tests of sarama expect five brokers behind Toxiproxy, and they stop and start a broker with `docker
// compose stop kafka-N`. This file provides Toxiproxy and a stand-in for that command, so the tests can use a dyno
// cluster without Docker. All addresses are in the suite's network namespace.
const (
	toxiproxyModule  = "github.com/Shopify/toxiproxy/v2"
	toxiproxyVersion = "v2.13.0"
	toxiproxyAddress = "127.0.0.1:8474"
	composeAddress   = "127.0.0.1:8475"
	composeCommand   = "compose" // the first argument when the tests run this program as `docker`
)

// proxyPort is the port at which sarama's tests expect a broker.
func proxyPort(id int) int { return 29090 + id }

func buildToxiproxy(ctx context.Context, dir string) error {
	dir = filepath.Join(dir, "toxiproxy")
	source, err := fetchModule(ctx, dir, toxiproxyModule, toxiproxyVersion)
	if err != nil {
		return err
	}
	_, err = goCommand(ctx, source, "build", "-o", filepath.Join(dir, "server"), "./cmd/server")
	return err
}

// composeEnvironment replaces the Docker setup of sarama's tests. It consists of a cluster with one process per node,
// Toxiproxy in front of that cluster, and an HTTP server that stops and starts the nodes.
type composeEnvironment struct {
	pathVariable string // a PATH=... setting that makes `docker` resolve to this executable
	cluster      *cluster
	toxiproxy    *process
	server       *http.Server

	mu      sync.Mutex     // serializes the commands, and guards stopped
	stopped map[*node]bool // nodes that a test has stopped
}

func startComposeEnvironment(ctx context.Context, dyno, dir string, c *cluster) (*composeEnvironment, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	bin := filepath.Join(dir, "bin")
	if err := errors.Join(os.RemoveAll(bin), os.Mkdir(bin, 0o755), os.Symlink(self, bin+"/docker")); err != nil {
		return nil, err
	}
	e := &composeEnvironment{pathVariable: "PATH=" + bin, cluster: c, stopped: map[*node]bool{}}
	if e.toxiproxy, err = startToxiproxy(ctx, filepath.Join(dir, "toxiproxy"), c); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", composeAddress)
	if err != nil {
		return nil, err
	}
	e.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := e.execute(ctx, dyno, r.URL.Query()["arg"], w); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})}
	go func() { _ = e.server.Serve(listener) }() // exits when the stop method closes the server
	return e, nil
}

// startToxiproxy starts Toxiproxy with one proxy for each node, and waits until it serves requests.
func startToxiproxy(ctx context.Context, dir string, c *cluster) (*process, error) {
	var proxies []map[string]any
	for _, n := range c.nodes {
		proxies = append(proxies, map[string]any{"name": fmt.Sprint("kafka", n.ID), "enabled": true,
			"listen": fmt.Sprint("127.0.0.1:", proxyPort(n.ID)), "upstream": n.Kafka})
	}
	config, err := json.Marshal(proxies)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "proxies.json")
	if err := os.WriteFile(file, config, 0o644); err != nil {
		return nil, err
	}
	host, port, _ := strings.Cut(toxiproxyAddress, ":")
	command := []string{filepath.Join(dir, "server"), "-host", host, "-port", port, "-config", file}
	p, err := start(ctx, command, nil)
	if err != nil {
		return nil, err
	}
	return p, awaitOK(ctx, "http://"+toxiproxyAddress+"/version", p)
}

// execute emulates a `docker compose` command. The first argument is "stop", "start" or "logs", and the last argument
// names the service.
func (e *composeEnvironment) execute(ctx context.Context, dyno string, args []string, out io.Writer) error {
	i := slices.IndexFunc(e.cluster.nodes, func(n *node) bool {
		return len(args) > 1 && args[len(args)-1] == fmt.Sprint("kafka-", n.ID)
	})
	if i < 0 {
		return fmt.Errorf("docker compose %q: no such service", args)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	n := e.cluster.nodes[i]
	switch {
	case args[0] == "stop" && !e.stopped[n]:
		e.stopped[n] = true
		return n.run.term()
	case args[0] == "start" && e.stopped[n]:
		e.stopped[n] = false
		if err := n.start(ctx, dyno); err != nil {
			return err
		}
		return n.ready(ctx)
	case args[0] == "stop", args[0] == "start":
		return nil
	case args[0] == "logs":
		text, err := os.ReadFile(n.logFile())
		if err == nil {
			_, err = out.Write(text)
		}
		return err
	}
	return fmt.Errorf("docker compose %q: only stop, start and logs are available", args)
}

// stop ends Toxiproxy, the HTTP server and all nodes that still run.
func (e *composeEnvironment) stop() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	err := errors.Join(e.server.Close(), e.toxiproxy.term())
	for _, n := range e.cluster.nodes {
		if !e.stopped[n] {
			err = errors.Join(err, n.run.term())
		}
	}
	return err
}

// compose stands in for `docker compose` in the tests. It forwards its arguments to the composeEnvironment's HTTP
// server.
func compose(args []string, out io.Writer) error {
	response, err := http.Post("http://"+composeAddress+"/?"+url.Values{"arg": args}.Encode(), "", nil)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("docker compose %q: %s", args, response.Status)
	}
	return errors.Join(err, response.Body.Close())
}
