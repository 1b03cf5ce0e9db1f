//go:build linux

package main

import (
	"fmt"

	"dyno/engine/backup"

	"github.com/spf13/cobra"
)

// newRestoreCommand returns `dyno restore`.
func newRestoreCommand() *cobra.Command {
	var fl backupFlags
	to := backup.Target{}
	cmd := &cobra.Command{
		Use:   "restore --brokers host:port,… --from LOCATION",
		Short: "Restore the topics of a backup to a dyno cluster",
		Long: `Restore the topics of a backup to a dyno cluster in which they do not exist. Records keep their offsets,
and consumer groups resume from their committed offsets. Clients cannot read or write the topics until all topics are
complete. If the restore is interrupted, run it again to resume. Without --topic, a cluster that has no ACLs also gets
the backup's ACLs, and a cluster that has no quotas gets the backup's quotas.` + backupCodes,
		Example: `  dyno restore --brokers 127.0.0.1:9092 --from ./backup
  dyno restore --brokers a:9092 --from s3://bucket/kafka --topic 'orders-*' --rf 3
  dyno restore --brokers a:9092 --from ./backup --topic-config retention.ms=-1   # keep expired records`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := noZeros(cmd, "replication-factor"); err != nil {
				return err
			}
			place, client, err := fl.open(cmd.Context(), false)
			if err != nil {
				return err
			}
			var done func()
			to.Client, to.Topics = client, fl.topics
			to.Progress, done = backupProgress(cmd)
			r, err := backup.Restore(cmd.Context(), place, to)
			done()
			if err != nil {
				return backupError(err)
			}
			out := cmd.OutOrStdout()
			for _, note := range r.Notes {
				if _, err := fmt.Fprintln(out, note); err != nil {
					return err
				}
			}
			_, err = fmt.Fprintf(out, "restored backup %s: topics %d, partitions %d, records %d, consumer groups %d\n",
				r.Backup, len(r.Topics), r.Partitions, r.Records, r.Groups)
			return err
		},
	}
	fl.add(cmd, "from", "directory, or s3://bucket/prefix")
	f := cmd.Flags()
	f.StringVar(&to.Backup, "backup", "", "name of the backup (default the newest)")
	f.IntVar(&to.Replicas, "replication-factor", 0,
		"replicas of each partition (default as in the backup, at most the number of nodes)")
	f.StringToStringVar(&to.Configs, "config", nil,
		"override a topic config with KEY=VALUE, or remove it with KEY=; repeatable")
	f.BoolVar(&to.AccessOnly, "access-only", false,
		"restore no topics, and add the backup's ACLs and quotas to those of the cluster")
	return cmd
}
