package localcluster

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"dyno/cmd/internal/exitcode"
)

const (
	// StopTimeout is how long the nodes may take to exit after SIGTERM before they are killed.
	StopTimeout = 30 * time.Second

	portMax  = 65535
	nodesMax = 15 // the maximum number of voters in the metadata Raft group
)

// Config holds the flags of `dyno up`.
type Config struct {
	Dir        string // the cluster directory
	Nodes      int
	KafkaPort  int    // the Kafka port of node 1; node i uses KafkaPort+i-1
	ConfigFile string // if set, this file replaces the settings of every node
	Transport  string // if set, overrides the transport of every node
	Leases     bool   // format a new cluster with engine.Leases
	Secure     bool   // create a new cluster with TLS, a user and ACLs
	JSON       bool   // print the addresses as a JSON object instead of a line of text
	LogLevel   string // if set, overrides the log level of every node, for this run only
	LogFormat  string // if set, overrides the log format of every node, for this run only
}

// Node describes a running node in the output of `dyno up --json`.
type Node struct {
	ID     int32  `json:"id"`
	PID    int    `json:"pid"`
	Kafka  string `json:"kafka"`
	Raft   string `json:"raft"`
	Admin  string `json:"admin"`
	Config string `json:"config"`
}

// Run starts the cluster and prints its addresses to the first writer once every node is serving. It then blocks until
// ctx is done or all nodes have exited. Messages about slow starts and exited nodes go to the second writer. The
// running executable must be dyno. An error caused by an invalid Config has the code exitcode.Usage.
func Run(ctx context.Context, c Config, out, errs io.Writer) error {
	if err := c.check(); err != nil {
		return err
	}
	// The kernel kills the children when the thread that started them exits, so that thread must outlive them. See
	// PR_SET_PDEATHSIG in prctl(2).
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	clusterID, nodes, err := c.prepare()
	if err != nil {
		return err
	}
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("failed to find the dyno binary: %w", err)
	}
	procs := newChildren(len(nodes))
	defer func() { _ = procs.stop() }() // the error that caused the early return takes precedence
	for _, n := range nodes {
		if err := procs.start(exe, n, c.logFlags()...); err != nil {
			return err
		}
	}
	// The probe sends no secret, and checks the node's identity itself. A node's certificate need not name loopback.
	client := &http.Client{Timeout: probeTimeout,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()
	err = procs.awaitReady(ctx, client, clusterID, errs)
	if ctx.Err() != nil {
		return procs.stop() // cancelled during startup
	}
	if err != nil {
		return err
	}
	if err := c.printAddresses(out, procs.list); err != nil {
		return err
	}
	return procs.watch(ctx, errs)
}

// logFlags returns the flags of `dyno serve` that override the log settings in a node's file.
func (c *Config) logFlags() (flags []string) {
	if c.LogLevel != "" {
		flags = append(flags, "--log-level", c.LogLevel)
	}
	if c.LogFormat != "" {
		flags = append(flags, "--log-format", c.LogFormat)
	}
	return flags
}

func (c *Config) check() error {
	switch lastPort := portMax - AdminPortOffset - c.Nodes + 1; {
	case c.Dir == "":
		return exitcode.Errorf(exitcode.Usage, "up needs --data, the directory of the cluster")
	case c.Nodes < 1:
		return exitcode.Errorf(exitcode.Usage, "--nodes %d: want at least 1", c.Nodes)
	case c.Nodes > nodesMax:
		return exitcode.Errorf(exitcode.Usage, "--nodes %d: at most %d nodes are supported", c.Nodes, nodesMax)
	case c.KafkaPort < 1 || c.KafkaPort > lastPort:
		return exitcode.Errorf(exitcode.Usage, "--kafka-port %d: want 1 to %d, because the admin ports are %d higher",
			c.KafkaPort, lastPort, AdminPortOffset)
	}
	return nil
}

func (c *Config) printAddresses(out io.Writer, list []*child) error {
	var nodes []Node
	for _, k := range list {
		f := &k.node.file
		kafka := c.addr(int(f.NodeID), 0)
		nodes = append(nodes, Node{f.NodeID, k.cmd.Process.Pid, kafka, f.Raft, f.Admin, k.node.config})
	}
	bootstrap := strings.Join(c.bootstrap(), ",")
	var login, text string
	if c.Secure {
		login, _ = filepath.Abs(filepath.Join(c.Dir, ClientProperties)) // has succeeded for c.Dir
		text = "log in with: --command-config " + login + "\n"
	}
	if !c.JSON {
		_, err := fmt.Fprintf(out, "bootstrap: %s\n%s", bootstrap, text)
		return err
	}
	return json.NewEncoder(out).Encode(struct {
		Bootstrap string `json:"bootstrap"`
		Nodes     []Node `json:"nodes"`
		Login     string `json:"client_properties,omitempty"`
	}{bootstrap, nodes, login})
}
