package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
)

// TestRebalanceCommand checks the request that each combination of flags sends, and the printed plan.
func TestRebalanceCommand(t *testing.T) {
	plan := admin.Plan{
		Count: 2, Replicas: 1, Bytes: 3_000_000_000, Seconds: 11.7,
		Nodes: []admin.PlannedNode{{Node: 4, After: admin.Holding{Replicas: 1, Leaders: 1, Bytes: 3_000_000_000}}},
		Moves: []admin.PlannedMove{{Topic: "t", Partition: 5, From: []ids.NodeID{1, 2}, To: []ids.NodeID{4, 2},
			Bytes: 3_000_000_000}},
	}
	asked := ""
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.Method + " " + r.URL.Path + "?" + r.URL.Query().Encode()
		switch {
		case r.FormValue("empty") == "9":
			http.Error(w, "rebalance refused: the cluster has no node 9", http.StatusConflict)
		case r.FormValue("cancel") != "":
			_, _ = w.Write([]byte("canceled 3 moves\n"))
		default:
			if err := json.NewEncoder(w).Encode(plan); err != nil {
				t.Error(err)
			}
		}
	}))
	defer node.Close()
	for _, c := range []struct{ args, asks, says string }{
		{"--dry-run", "dry=true", "2 partitions to change, 1 replicas to copy: 3.0 GB, which takes at least 12s"},
		{"--empty 1,2", "empty=1%2C2", "t      5          1,2   4,2  3.0 GB\nand 1 more\n"},
		{"", "", "4     0 -> 1    0 -> 1   0.0 kB -> 3.0 GB"},
		{"--cancel", "cancel=true", "canceled 3 moves"},
		{"--empty 9", "empty=9", "no node 9"},
		{"--cancel --dry-run", "", "--cancel cannot be combined"},
	} {
		asked = ""
		cmd := newClusterCommand()
		var out strings.Builder
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(strings.Fields("rebalance --admin " + strings.TrimPrefix(node.URL, "http://") + " " + c.args))
		if err := cmd.Execute(); err != nil {
			out.WriteString(err.Error())
		}
		if want := "POST /cluster/rebalance?" + c.asks; asked != want && !strings.Contains(c.says, "combined") {
			t.Errorf("%q sent %s, want %s", c.args, asked, want)
		}
		if !strings.Contains(out.String(), c.says) {
			t.Errorf("%q printed\n%s\nwant %q", c.args, out.String(), c.says)
		}
	}
}
