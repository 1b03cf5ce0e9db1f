package main

import (
	"context"
	"errors"
	"strings"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/kafkactl"
	"dyno/internal/access"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// newUserCommand returns `dyno user`.
func newUserCommand() *cobra.Command {
	k := &kafkaTool{}
	list := k.command(&cobra.Command{Use: "list", Short: "List the users"}, 0,
		func(ctx context.Context, _ []string) error { return k.ListUsers(ctx) })
	var from, password string
	set := k.command(&cobra.Command{
		Use: "set NAME --password-from FILE", Short: "Create a user or change a password, for both SCRAM mechanisms",
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			password, err = readPassword(from, cmd.ErrOrStderr())
			return err
		},
	}, 1, func(ctx context.Context, names []string) error { return k.SetUser(ctx, names[0], password) })
	set.Flags().StringVar(&from, "password-from", "", passwordHelp)
	remove := k.command(&cobra.Command{Use: "delete NAME…", Short: "Delete users; their ACLs and quotas remain"},
		manyNames, k.DeleteUsers)
	return k.parent(&cobra.Command{
		Use: "user list|set|delete", Short: "Manage the SCRAM users of any Kafka cluster",
		Example: `  dyno user set alice --password-from alice.txt --command-config client.properties
  dyno user set billing --password-from env:BILLING_PASSWORD
  dyno user delete alice`,
	}, list, set, remove)
}

// newACLCommand returns `dyno acl`.
func newACLCommand() *cobra.Command {
	k, s := &kafkaTool{}, &kafkactl.ACLs{}
	list := &cobra.Command{Use: "list", Short: "List the ACLs; a name also selects the prefixes and * that cover it"}
	add := &cobra.Command{Use: "add --principal USER", Short: "Allow or deny operations on resources"}
	remove := &cobra.Command{
		Use: "remove --principal USER", Short: "Remove ACLs of the given principals, and print the removed ACLs",
		Long: `Remove ACLs of the given principals, and print the removed ACLs. The flags of an add command remove what
that command added. An omitted resource, operation or host matches every value. Only --deny removes denying ACLs.`,
	}
	remove.Flags().BoolVar(&k.DryRun, "dry-run", false, "print the matching ACLs without removing them")
	for _, cmd := range []*cobra.Command{list, add, remove} {
		cmd.PreRunE = func(*cobra.Command, []string) error { return s.Check(cmd.Name()) }
		k.command(cmd, 0, func(ctx context.Context, _ []string) error { return k.RunACLs(ctx, cmd.Name(), s) })
		f := cmd.Flags()
		f.StringArrayVar(&s.Principals, "principal", nil, "NAME or User:NAME; User:* is everyone; repeatable")
		f.Func("operation", "comma-separated `list` of all, read, write, create, delete, alter, describe,\n"+
			"describe-configs, alter-configs, idempotent-write, cluster-action", func(list string) error {
			for text := range strings.SplitSeq(list, ",") {
				op, err := kmsg.ParseACLOperation(text)
				if err != nil {
					return errors.New("unknown operation")
				}
				s.Operations = append(s.Operations, op)
			}
			return nil
		})
		f.StringArrayVar(&s.Topics, "topic", nil, "topic name, or * for all topics; repeatable")
		f.StringArrayVar(&s.Groups, "group", nil, "consumer group, or * for all groups; repeatable")
		f.StringArrayVar(&s.TransactionalIDs, "transactional-id", nil, "transactional ID, or * for all; repeatable")
		f.BoolVar(&s.Cluster, "cluster", false, "the cluster is a resource")
		f.BoolVar(&s.Prefix, "prefix", false, "the names of the resources are prefixes")
		f.BoolVar(&s.Deny, "deny", false, "the ACLs deny the operations; a denial overrides every allowing ACL")
		f.StringArrayVar(&s.Hosts, "host", nil, "IP address of the client; repeatable (default any address)")
		f.BoolVar(&s.Producer, "producer", false,
			"write, describe and create on --topic; write and describe on --transactional-id")
		f.BoolVar(&s.Consumer, "consumer", false, "read and describe on --topic; read on --group")
	}
	return k.parent(&cobra.Command{
		Use: "acl list|add|remove", Short: "Manage the ACLs of any Kafka cluster",
		Example: `  dyno acl add --principal shop --producer --topic orders --command-config client.properties
  dyno acl add --principal billing --consumer --topic orders --group billing
  dyno acl add --principal alice --operation read,write --topic test- --prefix
  dyno acl list --topic orders
  dyno acl remove --principal alice --dry-run`,
	}, list, add, remove)
}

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
