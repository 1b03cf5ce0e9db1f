//go:build linux

package main

import (
	"cmp"
	"fmt"
	"strings"

	"dyno/cmd/internal/clusterctl"
	"dyno/engine/backup"

	"github.com/spf13/cobra"
)

// newBackupVerifyCommand returns `dyno backup verify`.
func newBackupVerifyCommand() *cobra.Command {
	var location, endpoint string
	var which backup.Selection
	cmd := &cobra.Command{
		Use:   "verify --from LOCATION",
		Short: "Check that a backup is complete and undamaged, without restoring it",
		Long: `Read the manifest and every object of a backup, check them as a restore does, and name each object that is
missing, truncated or modified. The command needs no cluster and writes nothing. dyno backup repairs the damage.` +
			backupCodes,
		Example: `  dyno backup verify --from ./backup                  # the newest backup
  dyno backup verify --from s3://bucket/kafka --all   # every backup; a shared object is read once`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			place, err := backup.Open(cmd.Context(), location, endpoint, false)
			if err != nil {
				return backupError(err)
			}
			var done func()
			var printed error
			which.Progress, done = backupProgress(cmd)
			err = backup.Verify(cmd.Context(), place, which, func(v backup.Verified) {
				done()
				if v.Manifest != nil {
					printWarnings(cmd, v.Manifest.Warnings())
				}
				_, err := fmt.Fprintln(cmd.OutOrStdout(), formatVerified(v))
				printed = cmp.Or(printed, err)
			})
			done()
			return cmp.Or(backupError(err), printed)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&location, "from", "", "directory, or s3://bucket/prefix")
	f.StringVar(&endpoint, "endpoint", "", endpointHelp)
	f.StringVar(&which.Backup, "backup", "", "name of the backup (default the newest)")
	f.BoolVar(&which.All, "all", false, "check every backup in the location")
	return cmd
}

// formatVerified returns one line for a backup, and one more line for each damaged object.
func formatVerified(v backup.Verified) string {
	if len(v.Damage) == 0 {
		partitions, records, bytes := v.Manifest.Totals()
		return fmt.Sprintf("backup %s is intact: topics %d, partitions %d, records %d, consumer groups %d, %s",
			v.Backup, len(v.Manifest.Topics), partitions, records, len(v.Manifest.Groups),
			clusterctl.FormatBytes(bytes))
	}
	lines := []string{fmt.Sprintf("backup %s is damaged:", v.Backup)}
	for _, d := range v.Damage {
		lines = append(lines, fmt.Sprintf("  %s: %v", d.Object, d.Cause))
	}
	return strings.Join(lines, "\n")
}
