package main

import (
	"context"
	"errors"
	"strings"

	"dyno/cmd/internal/kafkactl"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"
)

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
