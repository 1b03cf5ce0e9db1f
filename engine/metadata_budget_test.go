package engine

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// bulkyACLs returns 2*n ACLs, each of which takes 6 KB in JSON.
func bulkyACLs(round, n int) *kadm.ACLBuilder {
	var names []string
	for i := range n {
		names = append(names, fmt.Sprint(round, "-", i, strings.Repeat("<", 1000)))
	}
	return annOn(names...)
}

func auditWithMemory(bytes int64) func(*Config) {
	return func(cfg *Config) { cfg.Security.Authorization, cfg.Limits.MemoryBytes = AuthorizationAudit, bytes }
}

func TestMetadataBudget(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 1, auditWithMemory(memoryMin))
		c.awaitNewestLevel()
		admin := kadm.NewClient(c.client())
		results, err := admin.CreateACLs(c.ctx(), bulkyACLs(0, 400))
		if err != nil {
			t.Fatal(err)
		}
		wantErr(t, "ACLs beyond the budget", results[len(results)-1].Err, kerr.PolicyViolation)
		_, err = admin.CreateTopic(c.ctx(), 400, 1, nil, "t")
		wantErr(t, "a topic beyond the budget", err, kerr.PolicyViolation)
		used := c.nodes[0].meta.Image().Bytes()
		if want := fmt.Sprint("dyno_metadata_bytes ", float64(used)); used > 4<<20 || used < 3<<20 ||
			!strings.Contains(c.page(1, "/metrics"), want) {
			t.Errorf("the metadata takes %d bytes, want almost 4 MiB and the metric %s", used, want)
		}
		deleted, err := admin.DeleteACLs(c.ctx(), bulkyACLs(0, 100))
		if err != nil || deleted[0].Err != nil {
			t.Fatal("cannot delete ACLs that exceed one record:", err)
		}
		createACLs(t, admin, bulkyACLs(1, 10))
	})
}

// Metadata above 64 MiB reaches a lagging node whose own budget is far smaller, and that node restarts with it.
func TestLongLargeMetadata(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1, or run make test-slow")
	}
	for _, transport := range []PeerTransport{TransportTCP, TransportGRPC} {
		t.Run(string(transport), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // not in parallel, because each run needs much memory
				c := newTestCluster(t, 3, auditWithMemory(math.MaxInt64), func(c *Config) {
					c.PeerTransport = transport
				})
				c.awaitNewestLevel()
				c.stop(3)
				const rounds, names = 28, 200
				admin := kadm.NewClient(c.client())
				for round := range rounds {
					createACLs(t, admin, bulkyACLs(round, names))
				}
				if err := errors.Join(c.nodes[0].meta.Compact(), c.nodes[1].meta.Compact()); err != nil {
					t.Fatal(err)
				}
				c.cfg[2].Limits.MemoryBytes = 256 << 20
				for range 2 {
					c.start(3)
					if n := c.nodes[2].guard.Policy().ACLs.Len(); n != 2*rounds*names {
						t.Fatalf("node 3 has %d ACLs", n)
					}
					c.stop(3)
				}
			})
		})
	}
}
