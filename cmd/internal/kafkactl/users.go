package kafkactl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"dyno/internal/access"
)

var scramCodes = map[string]kadm.ScramMechanism{access.SCRAM256: kadm.ScramSha256, access.SCRAM512: kadm.ScramSha512}

type userInfo struct {
	Name       string   `json:"name"`
	Mechanisms []string `json:"mechanisms"`
}

// ListUsers prints the users that have SCRAM credentials.
func (c *Client) ListUsers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	all, err := c.admin().DescribeUserSCRAMs(ctx)
	if err = cmp.Or(err, all.Error()); err != nil {
		return fmt.Errorf("failed to list the users: %w", err)
	}
	users := []userInfo{}
	for _, u := range all.Sorted() {
		user := userInfo{Name: u.User}
		for _, credential := range u.CredInfos {
			user.Mechanisms = append(user.Mechanisms, credential.Mechanism.String())
		}
		users = append(users, user)
	}
	return c.print(users, func(t *table) {
		t.row("USER", "MECHANISMS")
		for _, user := range users {
			t.row(user.Name, strings.Join(user.Mechanisms, ","))
		}
	})
}

// SetUser creates a user or replaces the user's password. It sends one request for each SCRAM mechanism, because a
// request may name a user only once. The cluster receives only the salted password.
func (c *Client) SetUser(ctx context.Context, name, password string) error {
	return c.change(ctx, "user", []string{name}, func(ctx context.Context, name string) (string, error) {
		for i, k := range access.NewCredentials(name, password) {
			results, err := c.admin().AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{
				User: name, Mechanism: scramCodes[k.Mechanism], Iterations: int32(k.Iterations),
				Salt: k.Salt, SaltedPassword: k.Salted(password)}})
			if err = cmp.Or(err, refusal(results[name].Err, results[name].ErrMessage)); err != nil && i > 0 {
				return "", fmt.Errorf("the password is set except for %s; run the command again: %w", k.Mechanism, err)
			} else if err != nil {
				return "", err
			}
		}
		return "password set", nil
	})
}

// DeleteUsers deletes all credentials of the named users. It does not describe a user first, because the broker that
// answers may not know a new credential yet.
func (c *Client) DeleteUsers(ctx context.Context, names []string) error {
	return c.change(ctx, "user", names, func(ctx context.Context, name string) (string, error) {
		missing := refusal(kerr.ResourceNotFound, "the user does not exist")
		both := []kadm.DeleteSCRAM{{User: name, Mechanism: kadm.ScramSha256}, {User: name, Mechanism: kadm.ScramSha512}}
		// Most brokers reject the first request as a duplicate. dyno uses that request to refuse the deletion of its
		// last superuser while the user still has both credentials.
		for _, deletions := range [][]kadm.DeleteSCRAM{both, both[:1], both[1:]} {
			results, err := c.admin().AlterUserSCRAMs(ctx, deletions, nil)
			if err = cmp.Or(err, results[name].Err); err == nil {
				missing = nil
			} else if !errors.Is(err, kerr.ResourceNotFound) && !errors.Is(err, kerr.DuplicateResource) {
				return "", refusal(err, results[name].ErrMessage)
			}
		}
		return "deleted", missing
	})
}
