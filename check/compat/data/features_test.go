package data_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dyno/engine"
	"dyno/wal/vfs"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// This file writes and checks the data of cluster levels 5 to 8: shared segments, users, ACLs, quotas, a compacted
// topic and transactions.

const (
	ledger       = "ledger" // has one record for each transaction; every third transaction is aborted
	transactions = 12
	writer       = "writer" // the transactional id
	table        = "table"  // is compacted
	keys         = 30       // key 0 is deleted
	user         = "shop"
	password     = "a password for tests"
	quota        = 10 << 20
)

func (c *cluster) must(errs ...error) {
	c.t.Helper()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// withFeatures adds the data of this file to the records and the group. The first half of the transactions and the
// compacted records leave the WAL.
func withFeatures(c *cluster) []*vfs.Mem {
	for i := range c.cfg {
		c.cfg[i].WAL.SharedBatchBytes = 4 << 10
		c.cfg[i].Security.Authorization = engine.AuthorizationAudit
	}
	disks := withGroup(c)
	client := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	adm := kadm.NewClient(client)
	for name, configs := range map[string]map[string]*string{
		ledger:   {"retention.ms": new("-1")},
		"filler": {"retention.ms": new("-1")},
		table:    {"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("100")},
	} {
		_, err := adm.CreateTopic(c.ctx(), 1, int16(len(c.cfg)), configs, name)
		c.must(err)
	}
	c.grant(adm)
	c.transact(0, transactions/2)
	c.update("first", "stored")
	for range 20 {
		c.must(client.ProduceSync(c.ctx(), &kgo.Record{Topic: "filler", Value: make([]byte, 16<<10)}).FirstErr())
	}
	c.awaitReclaim()
	c.transact(transactions/2, transactions)
	return disks
}

// withOpenTransaction also leaves a transaction open.
func withOpenTransaction(c *cluster) []*vfs.Mem {
	disks := withFeatures(c)
	client := c.client(kgo.TransactionalID(writer))
	defer client.Close()
	c.must(client.BeginTransaction(),
		client.ProduceSync(c.ctx(), &kgo.Record{Topic: ledger, Value: []byte("open")}).FirstErr())
	return disks
}

func (c *cluster) grant(adm *kadm.Client) {
	_, userErr := adm.AlterUserSCRAMs(c.ctx(), nil,
		[]kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	acls, aclErr := adm.CreateACLs(c.ctx(), kadm.NewACLs().Topics(ledger).ResourcePatternType(kadm.ACLPatternPrefixed).
		Allow("User:"+user).Deny("User:guest").Operations(kadm.OpRead))
	_, quotaErr := adm.AlterClientQuotas(c.ctx(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new(user)}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: quota}},
	}})
	c.must(userErr, aclErr, quotaErr)
	for _, acl := range acls {
		c.must(acl.Err)
	}
}

// listenForLogins gives each node a second listener, which needs a password, and turns the ACLs on.
func (c *cluster) listenForLogins() {
	for i := range c.cfg {
		c.cfg[i].Security.Authorization = engine.AuthorizationAudit
		c.cfg[i].Listeners = []engine.Listener{
			{Name: "users", Mechanisms: []string{"SCRAM-SHA-512"}, Addr: c.t.FreeAddr()},
		}
	}
}

// holdsAccess checks that the user can log in, and that the ACLs and the quota are those of grant.
func (c *cluster) holdsAccess() {
	c.t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.cfg[0].Listeners[0].Addr), kgo.Dialer(c.t.Net.DialContext),
		kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	c.must(err)
	defer client.Close()
	adm := kadm.NewClient(client)
	results, err := adm.DescribeACLs(c.ctx(), kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).
		Allow().AllowHosts().Deny().DenyHosts().Operations())
	c.must(err)
	var got []string
	for _, r := range results {
		c.must(r.Err)
		for _, a := range r.Described {
			got = append(got, fmt.Sprintf("%v %s %v %v %s", a.Permission, a.Principal, a.Operation, a.Pattern, a.Name))
		}
	}
	slices.Sort(got)
	want := []string{"ALLOW User:shop READ PREFIXED ledger", "DENY User:guest READ PREFIXED ledger"}
	if !slices.Equal(got, want) {
		c.t.Errorf("the ACLs are %q, want %q", got, want)
	}
	quotas, err := adm.DescribeClientQuotas(c.ctx(), false, nil)
	if err != nil || len(quotas) != 1 || len(quotas[0].Values) != 1 || quotas[0].Values[0].Value != quota {
		c.t.Errorf("the quotas are %v, %v", quotas, err)
	}
}

// transact runs the transactions [from, to). Its producer aborts a transaction that an earlier producer has left open.
func (c *cluster) transact(from, to int) {
	c.t.Helper()
	client := c.client(kgo.TransactionalID(writer))
	defer client.Close()
	for n := from; n < to; n++ {
		c.must(client.BeginTransaction(),
			client.ProduceSync(c.ctx(), &kgo.Record{Topic: ledger, Value: fmt.Append(nil, n)}).FirstErr(),
			client.EndTransaction(c.ctx(), n%3 != 0))
	}
}

// readUntil returns the committed records of a topic, up to the first record with the given value.
func (c *cluster) readUntil(topic, value string) (list []*kgo.Record) {
	c.t.Helper()
	client := c.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	ctx := c.ctx()
	for len(list) == 0 || string(list[len(list)-1].Value) != value {
		fetches := client.PollRecords(ctx, 1)
		if err := fetches.Err(); err != nil {
			c.t.Fatalf("read %s up to %q: after %d records: %v", topic, value, len(list), err)
		}
		list = append(list, fetches.Records()...)
	}
	return list
}

// holdsLedger checks that a consumer sees exactly the committed transactions among the first n.
func (c *cluster) holdsLedger(n int) {
	c.t.Helper()
	var got, want []string
	for i := range n {
		if i%3 != 0 {
			want = append(want, fmt.Sprint(i))
		}
	}
	for _, r := range c.readUntil(ledger, want[len(want)-1]) {
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("the ledger has %v, want %v", got, want)
	}
}

func tableValue(version string, key int) string { return fmt.Sprint(version, " ", key) }

// update writes versions of the table, and waits until compaction has left only the last version.
func (c *cluster) update(versions ...string) {
	c.t.Helper()
	client := c.client(kgo.DefaultProduceTopic(table))
	defer client.Close()
	c.awaitProducerID(client)
	last := versions[len(versions)-1]
	for _, version := range versions {
		var list []*kgo.Record
		for k := range keys {
			list = append(list, kgo.KeyStringRecord(fmt.Sprint(k), tableValue(version, k)))
		}
		if version == last {
			list[0].Value = nil
		}
		c.must(client.ProduceSync(c.ctx(), list...).FirstErr())
	}
	pace := time.Tick(200 * time.Millisecond)
	c.await("the table is compacted", func() bool {
		<-pace
		return !slices.ContainsFunc(c.readUntil(table, tableValue(last, keys-1)), func(r *kgo.Record) bool {
			return r.Value != nil && !strings.HasPrefix(string(r.Value), last)
		})
	})
}

// holdsTable checks that the table has the given version of each key that is not deleted, and no other value.
func (c *cluster) holdsTable(version string) {
	c.t.Helper()
	got, want := map[string]string{}, map[string]string{}
	for k := 1; k < keys; k++ {
		want[fmt.Sprint(k)] = tableValue(version, k)
	}
	for _, r := range c.readUntil(table, tableValue(version, keys-1)) {
		if r.Value != nil {
			got[string(r.Key)] += string(r.Value)
		}
	}
	if !maps.Equal(got, want) {
		c.t.Errorf("the table has %v, want %v", got, want)
	}
}
