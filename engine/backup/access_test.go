package backup_test

import (
	"crypto/tls"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dyno/engine"
	"dyno/engine/backup"
	"dyno/internal/access"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// startSecure starts a node that enforces ACLs. Clients of the plaintext port are superusers.
func startSecure(t *simtest.T) *cluster {
	c := format(t, 1, false)
	c.cfg[0].Broker = map[string]string{"offsets.topic.num.partitions": "1"}
	c.cfg[0].Peers = nil
	c.cfg[0].Listeners = []engine.Listener{
		{Name: "secure", Addr: t.FreeAddr(), Mechanisms: access.Mechanisms}}
	c.cfg[0].Security = engine.SecurityConfig{Authorization: engine.AuthorizationEnforce,
		SuperUsers: []string{"User:ANONYMOUS"}, AdminTLS: &tls.Config{}}
	c.open()
	return c
}

// addAnn creates a user who may read all topics and groups, and returns the options of that user's client.
func (c *cluster) addAnn() []kgo.Opt {
	must(0, must(c.admin().AlterUserSCRAMs(soon(c.t), nil, []kadm.UpsertSCRAM{
		{User: "ann", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"}})).Error())
	c.addACLs(kadm.NewACLs().Allow("User:ann").Topics("*").Groups("*").Operations(kadm.OpAll))
	return append(connectTo(c.t, c.cfg[0].Listeners[0].Addr),
		kgo.SASL(scram.Auth{User: "ann", Pass: "secret"}.AsSha512Mechanism()))
}

func (c *cluster) addACLs(b *kadm.ACLBuilder) {
	for _, r := range must(c.admin().CreateACLs(soon(c.t), b.ResourcePatternType(kadm.ACLPatternLiteral))) {
		must(0, r.Err)
	}
}

func mentions(t testing.TB, messages []string, want ...string) {
	t.Helper()
	if !slices.EqualFunc(messages, want, strings.Contains) {
		t.Errorf("got the messages %q, want messages about %q", messages, want)
	}
}

// TestOmissionsAreNamed: each backup names the topics and groups that its user may not see.
func TestOmissionsAreNamed(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, to := startSecure(t), place(t, t.TempDir())
		ann := c.addAnn()
		warnings := func(to backup.Place, exclude ...string) []string {
			m, _, err := backup.Backup(soon(t), to, backup.Source{Client: ann, Exclude: exclude})
			if err != nil || m.Topics[0].Name != "a" || m.Groups[0].Name != "a" {
				t.Fatalf("%+v, %v", m, err)
			}
			return m.Warnings()
		}
		for _, name := range []string{"a", "deleted", "hidden"} {
			c.topic(name, 1, nil)
			c.commit(name, "a", 0)
		}
		unlisted := []string{"ACLs", "users", "quotas", "cannot name them all"}
		hidden := []string{`topics ["hidden"]`, `groups ["hidden"]`}
		mentions(t, warnings(to), unlisted...)
		must(c.admin().DeleteTopic(soon(t), "deleted"))
		must(c.admin().DeleteGroup(soon(t), "deleted"))
		c.addACLs(kadm.NewACLs().Deny("User:*").Topics("hidden").Groups("hidden").Operations(kadm.OpAll))
		for range 2 {
			mentions(t, warnings(to), slices.Concat(hidden, unlisted)...)
		}
		c.addACLs(kadm.NewACLs().Allow("User:ann").Clusters().Operations(kadm.OpDescribe, kadm.OpDescribeConfigs))
		mentions(t, warnings(place(t, t.TempDir())), hidden...)
		c.addACLs(kadm.NewACLs().Deny("User:*").Topics("__consumer_offsets").Operations(kadm.OpAll))
		mentions(t, warnings(to, "hid*"), hidden[1], "__consumer_offsets")
	})
}

// TestRestoreAccess: a new cluster gets the ACLs and quotas, but a revoked right returns only on request.
func TestRestoreAccess(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		old, c, to := startSecure(t), startSecure(t), place(t, t.TempDir())
		old.addAnn()
		old.addACLs(kadm.NewACLs().Deny("User:ann").DenyHosts("127.0.0.2").TransactionalIDs("x").
			Operations(kadm.OpWrite))
		must(old.admin().AlterClientQuotas(soon(t), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("ann")}, {Type: "client-id"}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}}}}))
		want, _ := old.take(to)
		restore := func(c *cluster, only bool) []string {
			return must(backup.Restore(soon(t), to, backup.Target{Client: c.opts(), AccessOnly: only})).Notes
		}
		mentions(t, restore(c, false), "restored 3 ACLs", "restored 1 quotas", `users ["ann"]`)
		got, _ := c.take(place(t, t.TempDir()))
		if !slices.Equal(got.ACLs, want.ACLs) || !reflect.DeepEqual(got.Quotas, want.Quotas) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		must(old.admin().DeleteACLs(soon(t),
			kadm.NewACLs().Allow().AllowHosts().Topics().Operations().ResourcePatternType(kadm.ACLPatternAny)))
		mentions(t, restore(old, false), "already has its own")
		mentions(t, restore(old, true), "restored 1 ACLs")
		mentions(t, restore(startQuick(t), false), "SECURITY_DISABLED", "restored 1 quotas", "ann")
	})
}

// TestLargeGroups: neither the names of all groups nor the offsets of one group need to fit into one request.
func TestLargeGroups(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		node := func() *cluster {
			c := format(t, 1, false)
			c.cfg[0].Broker = map[string]string{"offsets.topic.num.partitions": "1",
				"offset.metadata.max.bytes": "30000"}
			c.open()
			return c
		}
		old, c, to, long := node(), node(), place(t, t.TempDir()), strings.Repeat("x", 30_000)
		const n = 80
		old.topic("t", n, nil)
		adm := old.admin()
		for i := range int32(n) {
			for group, text := range map[string]string{fmt.Sprint(i, long): "", "wide": long} {
				must(0, adm.CommitAllOffsets(soon(t), group, kadm.Offsets{"t": {i: {Partition: i, Metadata: text}}}))
			}
		}
		want, _ := old.take(to)
		must(backup.Restore(soon(t), to, backup.Target{Client: c.opts()}))
		if got, _ := c.take(place(t, t.TempDir())); len(got.Groups) != n+1 ||
			!reflect.DeepEqual(got.Groups, want.Groups) {
			t.Errorf("the %d restored groups differ from the %d original groups", len(got.Groups), len(want.Groups))
		}
	})
}
