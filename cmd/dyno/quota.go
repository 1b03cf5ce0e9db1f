package main

import (
	"context"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/access"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
)

// newQuotaCommand returns `dyno quota`.
func newQuotaCommand() *cobra.Command {
	k := &kafkaTool{}
	list := k.command(&cobra.Command{Use: "list", Short: "List the quotas"}, 0,
		func(ctx context.Context, _ []string) error { return k.ListQuotas(ctx) })
	set := quotaChange(k, "set", &cobra.Command{Use: "set", Short: "Limit the bytes per second on each broker"})
	set.Flags().String("produce", "", "bytes per second that the clients may produce, such as 10MB, or none")
	set.Flags().String("fetch", "", "bytes per second that the clients may fetch, such as 10MB, or none")
	remove := quotaChange(k, "deleted", &cobra.Command{Use: "delete", Short: "Remove the produce and fetch quotas"})
	return k.parent(&cobra.Command{
		Use: "quota list|set|delete", Short: "Manage the produce and fetch quotas of any Kafka cluster",
		Example: `  dyno quota set --user shop --produce 10MB --fetch 20MB --command-config client.properties
  dyno quota set --default-user --produce 1MB   # for each user without a quota
  dyno quota delete --user shop`,
	}, list, set, remove)
}

// quotaChange adds the flags that select an entity to cmd. If cmd has no flags for rates, it removes both rates.
func quotaChange(k *kafkaTool, result string, cmd *cobra.Command) *cobra.Command {
	f, kinds := cmd.Flags(), []string{"user", "client-id"}
	for _, kind := range kinds {
		f.String(kind, "", "the "+kind+" to which the quota applies")
		f.Bool("default-"+kind, false, "the quota applies to each "+kind+" that has no quota of its own")
	}
	var change kadm.AlterClientQuotaEntry
	cmd.PreRunE = func(*cobra.Command, []string) error {
		for _, kind := range kinds {
			name, _ := f.GetString(kind)
			switch isDefault, _ := f.GetBool("default-" + kind); {
			case f.Changed(kind) && (name == "" || isDefault):
				return usageError("--%s must not be empty, and cannot be combined with --default-%[1]s", kind)
			case isDefault:
				change.Entity = append(change.Entity, kadm.ClientQuotaEntityComponent{Type: kind})
			case name != "":
				change.Entity = append(change.Entity, kadm.ClientQuotaEntityComponent{Type: kind, Name: &name})
			}
		}
		for flag, key := range map[string]string{"produce": access.ProduceRate, "fetch": access.FetchRate} {
			if text, err := f.GetString(flag); err != nil || text == "none" {
				change.Ops = append(change.Ops, kadm.AlterClientQuotaOp{Key: key, Remove: true})
			} else if f.Changed(flag) {
				rate, err := loadgen.ParseBytes("--"+flag, text)
				if err != nil {
					return exitcode.Wrap(exitcode.Usage, err)
				}
				change.Ops = append(change.Ops, kadm.AlterClientQuotaOp{Key: key, Value: float64(rate)})
			}
		}
		if len(change.Entity) == 0 {
			return usageError("want --user, --client-id, --default-user or --default-client-id")
		} else if len(change.Ops) == 0 {
			return usageError("want --produce or --fetch, such as --produce 10MB")
		}
		return nil
	}
	return k.command(cmd, 0, func(ctx context.Context, _ []string) error { return k.AlterQuota(ctx, change, result) })
}
