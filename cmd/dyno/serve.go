//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"dyno/engine"
	"dyno/internal/backup"
	"dyno/internal/textfile"

	"github.com/spf13/cobra"
)

// serveFlags are those of `dyno serve`.
type serveFlags struct {
	config string
	peers  string
	backup string
	file   nodeFile // what the other flags say
}

// newServeCommand is `dyno serve`.
func newServeCommand() *cobra.Command {
	var fl serveFlags
	cmd := &cobra.Command{
		Use:   "serve --config node.yaml | --data DIR [--kafka ADDR …]",
		Short: "Run one broker until SIGINT or SIGTERM",
		Long: `Run one broker on a formatted data directory until SIGINT or SIGTERM.
Exit codes: 0 stopped by a signal, 64 usage or configuration, 69 could not run.
Flags override the configuration file. Its keys, where a.b stands for b below a:

` + keyList(textfile.Keys(nodeFile{})),
		Example: "  dyno serve --config node.yaml\n  dyno serve --data ./data --kafka 127.0.0.1:9092 --admin 127.0.0.1:9292\n" +
			"  dyno serve --data ./data --raft 10.0.0.1:9192 --kafka 10.0.0.1:9092 --peers 1@10.0.0.1:9192,2@10.0.0.2:9192,3@10.0.0.3:9192\n" +
			"  dyno serve --config node.yaml --from-backup s3://bucket/prefix",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f, err := fl.merge(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			c, err := f.config()
			if err != nil {
				return err
			}
			c.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			if c.Backup, err = openRecords(cmd.Context(), fl.backup); errors.Is(err, backup.ErrUsage) {
				return err
			} else if err != nil {
				c.Log.Warn("going on without the backup", "err", err)
			}
			err = runServe(cmd.Context(), c)
			if errors.Is(err, engine.ErrConfig) && fl.config != "" {
				return usageError("%s: %w", fl.config, err)
			}
			return err
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&fl.config, "config", "", "configuration file, YAML")
	f.Int32Var(&fl.file.NodeID, "node-id", 0, "must be the id that --data was formatted with; 0 takes that")
	f.StringVar(&fl.file.Data, "data", "", "formatted data directory")
	f.StringVar(&fl.file.Kafka, "kafka", "", "listen here for Kafka clients (default 127.0.0.1:9092)")
	f.StringVar(&fl.file.AdvertisedKafka, "advertised-kafka", "", "tell clients to connect here (default what --kafka was bound to)")
	f.StringVar(&fl.file.Raft, "raft", "", "listen here for other nodes (default 127.0.0.1:9192)")
	f.StringVar(&fl.file.Admin, "admin", "", "listen here for HTTP: /metrics, /healthz, /readyz, /status (default 127.0.0.1:9292)")
	f.StringVar(&fl.file.Rack, "rack", "", "where the node stands: replicas of a partition go to different racks")
	f.StringVar(&fl.peers, "peers", "", "all nodes of the cluster, 1@raft-host:port,…")
	f.StringVar(&fl.file.Transport, "transport", "", transportHelp)
	f.StringVar(&fl.backup, "from-backup", "", "place of this cluster's backup: what replicas that are new here need comes from there first")
	return cmd
}

// backupWaitMax bounds how long a start waits for the list of a backup.
const backupWaitMax = 30 * time.Second

// openRecords opens the newest backup in a place; nil without one.
func openRecords(ctx context.Context, where string) (engine.Backup, error) {
	if where == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, backupWaitMax)
	defer cancel()
	place, err := backup.Open(ctx, where, "", false)
	if err != nil {
		return nil, fmt.Errorf("--from-backup: %w", backupError(err))
	}
	r, err := backup.OpenRecords(ctx, place)
	if err != nil {
		return nil, fmt.Errorf("--from-backup %s: %w", where, backupError(err))
	}
	return r, nil
}

const transportHelp = "of Raft's messages between nodes, the same on all: tcp, grpc, or grpc-stock for experiments (default tcp)"

// merge reads the configuration file and puts the flags over it.
func (fl *serveFlags) merge(changed func(string) bool) (nodeFile, error) {
	f := fl.file
	if fl.config != "" {
		read, err := readNodeFile(fl.config)
		if err != nil {
			return f, err
		}
		f = read
		for _, o := range []struct {
			flag     string
			from, to *string
		}{
			{"data", &fl.file.Data, &f.Data}, {"kafka", &fl.file.Kafka, &f.Kafka}, {"raft", &fl.file.Raft, &f.Raft},
			{"advertised-kafka", &fl.file.AdvertisedKafka, &f.AdvertisedKafka}, {"admin", &fl.file.Admin, &f.Admin},
			{"transport", &fl.file.Transport, &f.Transport}, {"rack", &fl.file.Rack, &f.Rack},
		} {
			if changed(o.flag) {
				*o.to = *o.from
			}
		}
		if changed("node-id") {
			f.NodeID = fl.file.NodeID
		}
	}
	switch {
	case f.Data == "":
		return f, usageError("serve needs --data, or --config with a file that names it; make one with: dyno format")
	case f.NodeID < 0:
		return f, usageError("node id %d: want a number from 1", f.NodeID)
	}
	if fl.peers == "" {
		return f, nil
	}
	peers, err := parsePeers(fl.peers)
	f.Peers = peers
	return f, err
}

// parsePeers reads 1@host:port,2@host:port,…
func parsePeers(s string) ([]peerFile, error) {
	var out []peerFile
	for _, p := range strings.Split(s, ",") {
		id, addr, ok := strings.Cut(p, "@")
		n, err := strconv.ParseInt(id, 10, 32)
		if !ok || err != nil || n < 1 || !strings.Contains(addr, ":") {
			return nil, usageError("--peers %q: want 1@host:port,2@host:port,…", p)
		}
		out = append(out, peerFile{Node: int32(n), Raft: addr})
	}
	return out, nil
}

// drainMax bounds how long a node that stops tries to hand over what it leads.
const drainMax = 20 * time.Second

// openGrace is how long a signal waits for a start to end. A node serves clients just before engine.Open returns, and
// must then stop in order.
const openGrace = time.Second

// runServe runs one node until ctx ends or the node fails. A start that ctx cuts off, which
// may wait for other nodes, ends with the process: like a crash, it loses nothing.
func runServe(ctx context.Context, c engine.Config) error {
	var n *engine.Node
	opened := make(chan error, 1)
	go func() {
		var err error
		n, err = engine.Open(c)
		opened <- err
	}()
	var err error
	select {
	case err = <-opened:
	case <-ctx.Done():
		select {
		case err = <-opened:
		case <-time.After(openGrace):
			c.Log.Info("stopped before it served")
			return nil
		}
	}
	if err != nil {
		return nodeError(err)
	}
	select {
	case <-ctx.Done():
		c.Log.Info("stopping", "node", n.ID())
		drain, cancel := context.WithTimeout(context.Background(), drainMax)
		defer cancel()
		if err := n.Drain(drain); err != nil {
			c.Log.Warn("stopping without having handed everything over", "node", n.ID(), "err", err)
		}
		return nodeError(n.Close())
	case <-n.Failed():
		_ = n.Close() // what it failed of is the error that counts
		return nodeError(fmt.Errorf("node %d failed: %w", n.ID(), n.Err()))
	}
}
