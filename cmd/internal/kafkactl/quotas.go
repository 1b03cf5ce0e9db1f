package kafkactl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
)

// quotaInfo is one limit. The entity maps "user", "client-id" or "ip" to a name, or to nil for the default.
type quotaInfo struct {
	Entity map[string]*string `json:"entity"`
	Key    string             `json:"key"`
	Value  float64            `json:"value"`
	text   string             // the entity in a table
}

// ListQuotas prints all quotas.
func (c *Client) ListQuotas(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	all, err := c.admin().DescribeClientQuotas(ctx, false, nil)
	if err != nil {
		return fmt.Errorf("failed to list the quotas: %w", err)
	}
	quotas := []quotaInfo{}
	for _, q := range all {
		entity := map[string]*string{}
		for _, part := range q.Entity {
			entity[part.Type] = part.Name
		}
		for _, v := range q.Values {
			quotas = append(quotas, quotaInfo{entity, v.Key, v.Value, q.Entity.String()})
		}
	}
	slices.SortFunc(quotas, func(a, b quotaInfo) int { return cmp.Compare(a.text+a.Key, b.text+b.Key) })
	return c.print(quotas, func(t *table) {
		t.row("ENTITY", "QUOTA", "VALUE")
		for _, q := range quotas {
			t.row(q.text, q.Key, strconv.FormatFloat(q.Value, 'f', -1, 64))
		}
	})
}

// AlterQuota changes the quotas of one entity, and prints the given result if the change succeeds.
func (c *Client) AlterQuota(ctx context.Context, change kadm.AlterClientQuotaEntry, result string) error {
	names := []string{change.Entity.String()}
	return c.change(ctx, "entity", names, func(ctx context.Context, _ string) (string, error) {
		results, err := c.admin().AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{change})
		for _, r := range results {
			err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
		}
		return result, err
	})
}
