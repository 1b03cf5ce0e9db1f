package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/admin"
	"dyno/engine/ids"
)

// changing fakes the admin API of a cluster of nodes 1 to 3 whose membership changes.
type changing struct {
	t      *testing.T
	holds  int  // the number of replicas on node 3
	moving bool // replicas are moving
	dead   bool // node 3 is down, and a replica is moving to it until a plan cancels the move
	fresh  int  // status requests until the added node 4 serves; 0 if it has not been added
	leaves int  // status requests until the removed node 3 disappears
	gone   bool
	seen   ids.NodeID // the node that responds
	asked  []string
}

func (c *changing) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close") // closing a test server closes the idle connections of all tests
	if r.Method == http.MethodPost {
		c.asked = append(c.asked, strings.TrimPrefix(r.URL.Path, "/cluster/")+"?"+r.URL.Query().Encode())
	}
	switch r.URL.Path {
	case "/cluster/add-node":
		c.fresh = 3
		fmt.Fprintln(w, "ok")
	case "/cluster/remove-node":
		c.leaves = 2
		fmt.Fprintln(w, "ok")
	case "/cluster/rebalance":
		if c.moving {
			http.Error(w, "replicas are already moving", http.StatusConflict)
			return
		}
		c.moving, c.dead = r.FormValue("dry") == "", false
		if err := json.NewEncoder(w).Encode(admin.Plan{Count: 1, Replicas: 2, Bytes: 5e9, Seconds: 20}); err != nil {
			c.t.Error(err)
		}
	case "/cluster":
		s := engine.ClusterStatus{Seen: c.seen, Partitions: []engine.PartitionLayout{{Replicas: []ids.NodeID{9, 1},
			Offline: []ids.NodeID{9}, Adding: []ids.NodeID{1}}},
			Brokers: []engine.BrokerStatus{{Node: 3, State: engine.StateServing, Holds: c.holds}}}
		if c.moving {
			s.Partitions = []engine.PartitionLayout{{Replicas: []ids.NodeID{3, 1}, Adding: []ids.NodeID{1}}}
			if c.holds--; c.holds == 0 {
				c.moving = false
			}
		}
		if c.dead {
			s.Partitions = []engine.PartitionLayout{{Replicas: []ids.NodeID{1, 3}, Adding: []ids.NodeID{3},
				Offline: []ids.NodeID{3}}}
		}
		if c.leaves--; c.leaves == 0 {
			s.Brokers, c.gone = nil, true
		}
		if c.fresh > 0 {
			state := "added"
			if c.fresh > 1 {
				c.fresh--
			} else {
				state = engine.StateServing
			}
			s.Brokers = append(s.Brokers, engine.BrokerStatus{Node: 4, State: state})
		}
		if err := json.NewEncoder(w).Encode(s); err != nil {
			c.t.Error(err)
		}
	}
}

// TestNodeCommands checks the requests that add-node, remove-node and replace-node send, their order, and the output.
func TestNodeCommands(t *testing.T) {
	for _, c := range []struct {
		args, says string
		asks       []string
		moving     bool
		dead       bool
		seen       ids.NodeID
	}{
		{args: "add-node --node 4", asks: []string{"add-node?node=4"}, says: "node 4 is registered"},
		{args: "add-node --node 4 --dry-run", asks: []string{"rebalance?dry=true&join=4"},
			says: "2 replicas to copy: 5.0 GB, which takes at least 20s"},
		{args: "remove-node --node 3", asks: []string{"rebalance?empty=3", "remove-node?node=3"},
			says: "node 3 is removed"},
		// An earlier run was interrupted.
		{args: "remove-node --node 3", asks: []string{"remove-node?node=3"}, moving: true, says: "node 3 is removed"},
		{args: "remove-node --node 3", asks: []string{"remove-node?node=3"}, moving: true, seen: 3,
			says: "let it run until it stops"},
		{args: "remove-node --node 3", asks: []string{"rebalance?empty=3", "remove-node?node=3"}, dead: true,
			says: "node 3 is removed"},
		{args: "remove-node --node 3 --fewer-racks",
			asks: []string{"rebalance?empty=3&fewer_racks=true", "remove-node?node=3"}, says: "node 3 is removed"},
		{args: "remove-node --node 3 --dry-run", asks: []string{"rebalance?dry=true&empty=3"}, says: "5.0 GB"},
		{args: "replace-node --node 3 --with 4",
			asks: []string{"add-node?node=4", "rebalance?empty=3", "remove-node?node=3"}, says: "node 3 is removed"},
		{args: "replace-node --node 3 --with 4 --dry-run", asks: []string{"rebalance?dry=true&empty=3&join=4"},
			says: "5.0 GB"},
		{args: "replace-node --node 7 --with 4", says: "no node 7"},
		{args: "replace-node --node 3 --with 3", says: "want --with"},
		{args: "remove-node", says: "want --node"},
	} {
		t.Run(c.args, func(t *testing.T) {
			t.Parallel()
			cluster := &changing{t: t, holds: 2, moving: c.moving, dead: c.dead, seen: c.seen}
			node := httptest.NewServer(cluster)
			defer node.Close()
			cmd := newClusterCommand()
			var out strings.Builder
			cmd.SetOut(&out)
			cmd.SetErr(&out)
			cmd.SetArgs(strings.Fields(c.args + " --admin " + strings.TrimPrefix(node.URL, "http://")))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := cmd.ExecuteContext(ctx); err != nil {
				out.WriteString(err.Error())
			}
			if !slices.Equal(cluster.asked, c.asks) {
				t.Errorf("sent %q, want %q", cluster.asked, c.asks)
			}
			if strings.Contains(out.String(), "can be deleted") && !cluster.gone {
				t.Error("the output allows deleting the directory while the node's vote may still be needed")
			}
			if !strings.Contains(out.String(), c.says) {
				t.Errorf("printed\n%s\nwant %q", out.String(), c.says)
			}
		})
	}
}

// TestRecoverCommand checks that recover is a dry run without --yes.
func TestRecoverCommand(t *testing.T) {
	for args, want := range map[string]struct{ asks, says string }{
		"--lost 4,5":       {"dry=true&lost=4%2C5", "Nothing has changed yet"},
		"--lost 4,5 --yes": {"lost=4%2C5", "continues without nodes 4,5"},
		"--yes":            {"", "want --lost"},
	} {
		asked := ""
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked = r.URL.Query().Encode()
			if err := json.NewEncoder(w).Encode(admin.Loss{Nodes: []ids.NodeID{4, 5},
				Behind: admin.Partitions{Count: 1, First: []string{"t-0"}}}); err != nil {
				t.Error(err)
			}
		}))
		cmd := newClusterCommand()
		var out strings.Builder
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(strings.Fields("recover --admin " + strings.TrimPrefix(node.URL, "http://") + " " + args))
		if err := cmd.ExecuteContext(t.Context()); err != nil {
			out.WriteString(err.Error())
		}
		node.Close()
		if asked != want.asks || !strings.Contains(out.String(), want.says) {
			t.Errorf("%q sent %q and printed %q", args, asked, out.String())
		}
	}
}
