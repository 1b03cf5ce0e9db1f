package main

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/engine"
	"dyno/engine/ids"
)

const (
	adminUser       = "admin"
	applicationUser = "application"
	password        = "simulated"
	serverName      = "node"
)

const coordinatorPartitions = 3

// leases is a feature that no generated workload has.
const leases wire.Value = "leases"

// configure switches on the features of the mix, and formats the node's disk.
func (r *run) configure(n *node, id ids.NodeID) {
	c, m := &n.cfg, r.mix
	if m != nil {
		broker := map[string]string{"offsets.topic.num.partitions": fmt.Sprint(coordinatorPartitions),
			"transaction.state.log.num.partitions": fmt.Sprint(coordinatorPartitions),
			"group.consumer.heartbeat.interval.ms": "100"}
		maps.Copy(broker, c.Broker)
		c.Broker = broker
		c.Listeners, c.KafkaAddr = []engine.Listener{{Name: "clients", Addr: c.KafkaAddr}}, ""
		setIfKnown(reflect.ValueOf(&c.WAL), "SortAfter", 3*time.Second)
	}
	if m.Has(wire.NoCleanup) {
		c.Limits.RetentionEvery = 0 // the default
	}
	if m.Has(wire.Idle) {
		setIfKnown(reflect.ValueOf(&c.Limits), "EraseWithin", 30*time.Second)
	}
	if m.Has(wire.Repair) {
		c.Scrub.Every = scrubEvery
	}
	if m.Has(wire.Racks) {
		c.Rack = rack(int(id))
	}
	if m.Has(wire.TLS, wire.ACLs) {
		t := r.tlsConfig()
		c.Listeners[0].TLS = t
		c.Security.AdminTLS = t
		c.PeerTLS = engine.MutualTLS(t.Certificates[0], t.RootCAs)
	}
	if m.Has(wire.ACLs) {
		c.Security.Authorization, c.Security.SuperUsers = engine.AuthorizationEnforce, []string{"User:" + adminUser}
	}
	if m.Has(wire.SASL, wire.ACLs) {
		c.Listeners[0].Mechanisms = []string{"PLAIN", "SCRAM-SHA-256"}
		must(engine.FormatWithUser(n.mem, c.DataDir, "simulated", id, adminUser, password))
	} else if m.Has(leases) {
		must(engine.Format(n.mem, c.DataDir, "simulated", id, engine.Leases))
	} else {
		must(engine.Format(n.mem, c.DataDir, "simulated", id))
	}
}

func rack(node int) string { return fmt.Sprint("rack-", node) }

// setIfKnown sets a field of a configuration that older commits lack.
func setIfKnown(config reflect.Value, field string, d time.Duration) {
	if f := config.Elem().FieldByName(field); f.IsValid() {
		f.SetInt(int64(d))
	}
}

// tlsConfig suits both ends of a connection. Its signatures have a fixed length, so all seeds send the same bytes.
func (r *run) tlsConfig() *tls.Config {
	if r.certificate != nil {
		return r.certificate
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(err)
	template := &x509.Certificate{DNSNames: []string{serverName}, NotBefore: time.Now(), IsCA: true,
		NotAfter: time.Now().AddDate(1, 0, 0), BasicConstraintsValid: true}
	template.Subject.CommonName = serverName
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(err)
	leaf, err := x509.ParseCertificate(der)
	must(err)
	r.certificate = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: serverName,
		Certificates:     []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}},
		CurvePreferences: []tls.CurveID{tls.X25519}}
	r.certificate.RootCAs.AddCert(leaf)
	return r.certificate
}

func (r *run) dialer(h *host, encrypted bool) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := h.Dial(ctx, addr)
		if err == nil && encrypted {
			c = tls.Client(c, r.tlsConfig())
		}
		return c, err
	}
}

// login uses PLAIN, because the statements of a SCRAM client would count as the broker's.
func (r *run) login(user string) []kgo.Opt {
	if !r.mix.Has(wire.SASL, wire.ACLs) {
		return nil
	}
	return []kgo.Opt{kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism())}
}

// grantAccess creates the user, the ACLs and the quotas of the mix. No load reaches the quotas.
func (r *run) grantAccess() {
	r.step = "the creation of users, ACLs and quotas"
	ctx, admin := context.Background(), kadm.NewClient(r.admin)
	if r.mix.Has(wire.SASL, wire.ACLs) {
		reply(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
			{User: applicationUser, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})).must()
	}
	if r.mix.Has(wire.ACLs) {
		reply(admin.CreateACLs(ctx, aclsOf(applicationUser).Topics(mixedName).Groups(mixedName).
			TransactionalIDs(mixedName).ResourcePatternType(kadm.ACLPatternPrefixed))).must()
	}
	if r.mix.Has(wire.Quotas) {
		reply(admin.AlterClientQuotas(ctx, quotasOf(nil))).must()
	}
	time.Sleep(200 * ms) // all nodes apply the changes
}

func aclsOf(user string) *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:" + user).AllowHosts("*").Operations(kadm.OpAll).
		ResourcePatternType(kadm.ACLPatternLiteral)
}

// quotasOf returns the quotas for a client id, or the default quotas if the id is nil.
func quotasOf(clientID *string) []kadm.AlterClientQuotaEntry {
	return []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: clientID}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 4e6},
			{Key: "consumer_byte_rate", Value: 8e6}}}}
}
