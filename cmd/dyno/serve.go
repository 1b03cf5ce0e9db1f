//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"dyno/cmd/internal/nodeconfig"
	"dyno/engine"
	"dyno/engine/backup"
	"dyno/internal/textfile"

	"github.com/spf13/cobra"
)

// serveFlags holds the flags of `dyno serve`.
type serveFlags struct {
	config     string
	peers      string
	backup     string
	advertised map[string]string // advertised addresses by the name of the listener
	file       nodeconfig.File   // the flags that correspond to keys of the configuration file
}

// newServeCommand returns `dyno serve`.
func newServeCommand() *cobra.Command {
	var fl serveFlags
	cmd := &cobra.Command{
		Use:   "serve --config node.yaml | --data DIR [--kafka ADDR …]",
		Short: "Run one broker until SIGINT or SIGTERM",
		Long: `Run one broker on a formatted data directory until SIGINT or SIGTERM.
Exit codes: 0 stopped by a signal, 64 usage or configuration error, 69 could not run.
Flags override the configuration file. The keys of the file (a.b means key b in section a):

` + keyList(textfile.Keys(nodeconfig.File{})),
		Example: `  dyno serve --config node.yaml
  dyno serve --data ./data --kafka 127.0.0.1:9092 --admin 127.0.0.1:9292
  dyno serve --data ./data --raft 10.0.0.1:9192 --kafka 10.0.0.1:9092 \
    --peers 1@10.0.0.1:9192,2@10.0.0.2:9192,3@10.0.0.3:9192
  dyno serve --config node.yaml --from-backup s3://bucket/prefix`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f, invalid := fl.merge(cmd.Flags().Changed)
			return withLogger(cmd, f.LogLevel, f.LogFormat, func(log *slog.Logger) error {
				if invalid != nil {
					return invalid
				}
				return fl.serve(cmd.Context(), f, log)
			})
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&fl.config, "config", "", "YAML configuration file")
	f.Int32Var(&fl.file.NodeID, "node-id", 0,
		"node ID; must match the data directory (default the ID in the data directory)")
	f.StringVar(&fl.file.Data, "data", "", "formatted data directory")
	f.StringVar(&fl.file.Kafka, "kafka", "", "listen address for Kafka clients (default 127.0.0.1:9092)")
	f.StringVar(&fl.file.AdvertisedKafka, "advertised-kafka", "",
		"address that clients connect to (default the address that --kafka is bound to)")
	f.StringToStringVar(&fl.advertised, "advertised-listener", nil,
		"address that clients connect to for a listener of the configuration file, NAME=host:port,…")
	f.StringVar(&fl.file.Raft, "raft", "", "listen address for other nodes (default 127.0.0.1:9192)")
	f.StringVar(&fl.file.Admin, "admin", "",
		"listen address for HTTP: the status page, /metrics, /healthz, /readyz (default 127.0.0.1:9292)")
	f.StringVar(&fl.file.Rack, "rack", "",
		"rack of the node; the replicas of a partition are placed on different racks")
	f.StringVar(&fl.peers, "peers", "", "all nodes of the cluster, 1@raft-host:port,…")
	f.StringVar(&fl.file.Transport, "transport", "", transportHelp)
	f.StringVar(&fl.backup, "from-backup", "",
		"location of this cluster's backup; new replicas on this node load their records from it first")
	addLogFlags(cmd, &fl.file.LogLevel, &fl.file.LogFormat)
	return cmd
}

// serve runs the node that f configures.
func (fl *serveFlags) serve(ctx context.Context, f nodeconfig.File, log *slog.Logger) error {
	c, err := f.EngineConfig(log)
	if err != nil {
		return err
	}
	if c.Backup, err = openRecords(ctx, fl.backup); errors.Is(err, backup.ErrUsage) {
		return err
	} else if err != nil {
		c.Log.Warn("starting without the backup", "err", err)
	}
	debug.SetMemoryLimit(engine.MemoryLimit())
	c.Version = shortVersion()
	err = runServe(ctx, c)
	if errors.Is(err, engine.ErrConfig) && fl.config != "" {
		return usageError("%s: %w", fl.config, err)
	}
	return err
}

// backupOpenTimeout limits how long a starting node waits to open the backup that --from-backup names.
const backupOpenTimeout = 30 * time.Second

// openRecords opens the newest backup at a location. It returns nil if the location string is empty.
func openRecords(ctx context.Context, location string) (engine.Backup, error) {
	if location == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, backupOpenTimeout)
	defer cancel()
	place, err := backup.Open(ctx, location, "", false)
	if err != nil {
		return nil, fmt.Errorf("--from-backup: %w", backupError(err))
	}
	r, err := backup.OpenRecords(ctx, place)
	if err != nil {
		return nil, fmt.Errorf("--from-backup %s: %w", location, backupError(err))
	}
	return r, nil
}

const transportHelp = "Raft transport, the same on all nodes: tcp, grpc, or grpc-stock for experiments (default tcp)"

// merge reads the configuration file and overrides its values with the flags that were given.
func (fl *serveFlags) merge(changed func(string) bool) (nodeconfig.File, error) {
	f := fl.file
	if fl.config != "" {
		read, err := nodeconfig.Read(fl.config)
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
			{"log-level", &fl.file.LogLevel, &f.LogLevel}, {"log-format", &fl.file.LogFormat, &f.LogFormat},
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
		return f, usageError("serve needs --data, or --config with a data key; create the directory with: dyno format")
	case f.NodeID < 0:
		return f, usageError("invalid node ID %d: want 1 or higher", f.NodeID)
	}
	if err := f.Advertise(fl.advertised); err != nil || fl.peers == "" {
		return f, err
	}
	peers, err := nodeconfig.ParsePeers(fl.peers)
	f.Peers = peers
	return f, err
}
