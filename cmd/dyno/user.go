package main

import (
	"context"

	"github.com/spf13/cobra"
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
