//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"dyno/cmd/internal/clusterctl"
	"dyno/cmd/internal/exitcode"
	"dyno/engine/backup"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
)

const backupCodes = `
S3 keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the shared credentials file.
Exit codes: 0 success, 1 the backup is damaged, 64 usage error, 69 could not connect or run.`

// newBackupCommand returns `dyno backup`.
func newBackupCommand() *cobra.Command {
	var fl backupFlags
	var exclude, damage []string
	var check string
	cmd := &cobra.Command{
		Use:   "backup --brokers host:port,… --to LOCATION",
		Short: "Copy topics and the offsets of consumer groups to a directory or an S3 bucket",
		Long: `Copy topics with their configs and records, consumer group offsets, ACLs and quotas to a directory or
an S3 bucket. Clients are not interrupted. A later backup to the same location copies only new data, even if the earlier
backup was interrupted. It reads the stored objects that it reuses, and repairs them if they are damaged. Aborted and
open transactions are left out. Compacted topics are read completely. Warnings name everything that the user may not
read, and all damage.` + backupCodes,
		Example: `  dyno backup --brokers 127.0.0.1:9092 --to ./backup
  dyno backup --brokers a:9092,b:9092 --to s3://bucket/kafka --topic 'orders-*' --topic customers
  dyno backup --brokers a:9092 --to s3://bucket --endpoint http://10.0.0.9:9000
  dyno backup --command-config client.properties --to ./backup   # brokers, TLS and SASL as for Kafka's tools`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			place, client, err := fl.open(cmd.Context(), true)
			if err != nil {
				return err
			}
			report, done := backupProgress(cmd)
			m, bytes, err := backup.Backup(cmd.Context(), place, backup.Source{
				Client: client, Topics: fl.topics, Exclude: exclude, Progress: report, Check: backup.Check(check),
				Warn: func(text string) { damage = append(damage, text) },
			})
			done()
			printWarnings(cmd, damage)
			if err != nil {
				return backupError(err)
			}
			if len(m.Topics) == 0 {
				fmt.Fprintln(cmd.ErrOrStderr(), "dyno: warning: the backup has no topics; "+
					"the cluster has none, or no ACL lets this user describe them")
			}
			printWarnings(cmd, m.Warnings())
			fmt.Fprintf(cmd.ErrOrStderr(), "dyno: the backup has %d ACLs and %d quotas; no backup has passwords, "+
				"broker configs, group configs or transactional ids\n", len(m.ACLs), len(m.Quotas))
			partitions, records, all := m.Totals()
			_, err = fmt.Fprintf(cmd.OutOrStdout(),
				"backup %s: topics %d, partitions %d, records %d, consumer groups %d, %s, of which %s new\n",
				m.Name, len(m.Topics), partitions, records, len(m.Groups), clusterctl.FormatBytes(all),
				clusterctl.FormatBytes(bytes))
			return err
		},
	}
	fl.add(cmd, "to", "directory, or s3://bucket/prefix")
	cmd.Flags().StringSliceVar(&exclude, "exclude", nil, "topic or pattern to exclude; repeatable")
	cmd.Flags().StringVar(&check, "check", string(backup.CheckPrevious),
		"existing backups to read and repair: previous, all, or none to check only the sizes of reused objects")
	cmd.AddCommand(newBackupVerifyCommand())
	return cmd
}

func printWarnings(cmd *cobra.Command, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "dyno: warning:", warning)
	}
}

const endpointHelp = "URL of the S3 server (default AWS_ENDPOINT_URL, or Amazon S3)"

// backupFlags holds the flags that backup and restore share.
type backupFlags struct {
	brokers, topics []string
	place, endpoint string
	login           clusterFlags
}

func (fl *backupFlags) add(cmd *cobra.Command, place, what string) {
	f := cmd.Flags()
	f.SortFlags = false
	f.StringSliceVar(&fl.brokers, "brokers", nil, "bootstrap brokers, host:port,…")
	f.StringVar(&fl.place, place, "", what)
	f.StringVar(&fl.endpoint, "endpoint", "", endpointHelp)
	f.StringSliceVar(&fl.topics, "topic", nil, "topic, or pattern such as 'orders-*'; repeatable (default all)")
	fl.login.add(cmd)
}

// open checks the flags and opens the backup location. It also returns the client options for connecting to the
// cluster.
func (fl *backupFlags) open(ctx context.Context, write bool) (place backup.Place, client []kgo.Opt, err error) {
	var tls loadgen.TLSConfig
	var sasl loadgen.SASLConfig
	if err := fl.login.apply(&fl.brokers, &tls, &sasl); err != nil {
		return nil, nil, err
	}
	if len(fl.brokers) == 0 {
		return nil, nil, usageError("want --brokers host:port,…")
	}
	client, err = loadgen.LoginOpts(ctx, tls, sasl)
	if err == nil {
		place, err = backup.Open(ctx, fl.place, fl.endpoint, write)
	}
	return place, append(client, kgo.SeedBrokers(fl.brokers...)), backupError(err)
}

// backupError attaches an exit code to an error of a backup or restore.
func backupError(err error) error {
	switch {
	case errors.Is(err, backup.ErrUsage), errors.Is(err, loadgen.ErrUsage):
		return exitcode.Wrap(exitcode.Usage, err)
	case errors.Is(err, backup.ErrDamaged):
		return exitcode.Wrap(exitcode.Violation, err)
	}
	return exitcode.Wrap(exitcode.Unavailable, err)
}

// backupProgress returns a function that reports progress. On a terminal the function updates one line in place;
// otherwise it prints one JSON line per second.
func backupProgress(cmd *cobra.Command) (report func(backup.Progress), done func()) {
	w := cmd.ErrOrStderr()
	if !stderrIsTerminal() {
		enc := json.NewEncoder(w)
		return func(p backup.Progress) { _ = enc.Encode(&p) }, func() {}
	}
	return func(p backup.Progress) {
			line := fmt.Sprintf("%d of %d records", p.Records, p.Of)
			if p.Bytes > 0 {
				line += ", " + clusterctl.FormatBytes(p.Bytes)
			}
			if p.Checked > 0 {
				line += ", checked " + clusterctl.FormatBytes(p.Checked)
			}
			fmt.Fprintf(w, "\r%s\033[K", line)
		},
		func() { fmt.Fprint(w, "\r\033[K") }
}
