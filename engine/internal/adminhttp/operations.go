package adminhttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/kafka"
)

// operationTimeout is the timeout of each POST request to a path under /cluster.
const operationTimeout = 30 * time.Second

func withTimeout(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), operationTimeout)
		defer cancel()
		h(w, r.WithContext(ctx))
	}
}

// onPartition runs an operation on the partition given by the URL query topic=T&partition=N.
func onPartition(operation func(n *Parts, r *http.Request, topic string, p ids.Partition) error) handler {
	return func(n *Parts, w http.ResponseWriter, r *http.Request) {
		p, err := strconv.ParseInt(r.FormValue("partition"), 10, 32)
		if err != nil || p < 0 || r.FormValue("topic") == "" {
			http.Error(w, "want topic=NAME and partition=N", http.StatusBadRequest)
			return
		}
		writeOK(w, operation(n, r, r.FormValue("topic"), ids.Partition(p)), http.StatusConflict)
	}
}

// move reassigns a partition to the nodes in the query, such as nodes=1,2,3. If the query names no nodes, it cancels
// the reassignment in progress.
func (n *Parts) move(r *http.Request, topic string, p ids.Partition) error {
	nodes, err := parseNodes(r.FormValue("nodes"))
	if err != nil {
		return err
	}
	return n.Backend.Reassign(r.Context(), []kafka.Reassignment{{Topic: topic, Partition: p, Nodes: nodes}})[0]
}

// transfer makes the preferred replica the leader of a partition. It also succeeds if that replica already leads.
func (n *Parts) transfer(r *http.Request, topic string, p ids.Partition) error {
	if err := n.Backend.ElectLeader(r.Context(), topic, p); !errors.Is(err, kafka.ErrElectionNotNeeded) {
		return err
	}
	return nil
}

// onNode runs an operation on the node given by the URL query node=N.
func onNode(operation func(context.Context, ids.NodeID) error) handler {
	return func(_ *Parts, w http.ResponseWriter, r *http.Request) {
		id, err := strconv.ParseInt(r.FormValue("node"), 10, 32)
		if err != nil || id <= 0 {
			http.Error(w, "want node=N, where N is above 0", http.StatusBadRequest)
			return
		}
		writeOK(w, operation(r.Context(), ids.NodeID(id)), http.StatusConflict)
	}
}

func (n *Parts) upgrade(w http.ResponseWriter, r *http.Request) {
	level, err := n.Members.Upgrade(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	fmt.Fprintf(w, "the cluster has level %d\n", level)
}

// isSet reports whether a request switches an option on. Every value does so, except for an empty value and the
// spellings of false that strconv.ParseBool knows.
func isSet(r *http.Request, name string) bool {
	on, err := strconv.ParseBool(r.FormValue(name))
	return on || err != nil && r.FormValue(name) != ""
}

// rebalance handles POST /cluster/rebalance. The query holds the fields of admin.Rebalance, for example
// empty=3,4&dry=true&join=5&fewer_racks=true. With cancel=true the request cancels all moves instead.
func (n *Parts) rebalance(w http.ResponseWriter, r *http.Request) {
	if isSet(r, "cancel") {
		count, err := n.Rebalancer.CancelMoves(r.Context())
		if err != nil {
			http.Error(w, fmt.Sprintf("canceled %d moves; the remaining moves continue: %v", count, err),
				http.StatusConflict)
			return
		}
		fmt.Fprintf(w, "canceled %d moves\n", count)
		return
	}
	req := admin.Rebalance{DryRun: isSet(r, "dry"), FewerRacks: isSet(r, "fewer_racks")}
	var emptyErr, joinErr error
	req.Empty, emptyErr = parseNodes(r.FormValue("empty"))
	req.Join, joinErr = parseNodes(r.FormValue("join"))
	err := cmp.Or(emptyErr, joinErr)
	if err == nil && len(req.Join) > 0 && !req.DryRun {
		err = errors.New("the join parameter requires dry=true")
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	plan, err := n.Rebalancer.Rebalance(r.Context(), req)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	writeJSON(w, plan)
}

// forceRecover handles POST /cluster/recover. The query holds the fields of admin.Lost, such as lost=4,5,6&dry=true.
func (s *Server) forceRecover(w http.ResponseWriter, r *http.Request) {
	if err := s.Life.Ready(); err != nil && !s.Meta.IsOpen() {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	nodes, err := parseNodes(r.FormValue("lost"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	loss, err := s.Members.ForceRecover(r.Context(), admin.Lost{Nodes: nodes, DryRun: isSet(r, "dry")})
	if err != nil {
		http.Error(w, strings.TrimSpace(err.Error()), http.StatusConflict)
		return
	}
	writeJSON(w, loss)
}

// parseNodes parses a list of node ids such as 1,2,3.
func parseNodes(text string) (nodes []ids.NodeID, err error) {
	for _, s := range strings.FieldsFunc(text, func(c rune) bool { return c == ',' }) {
		n, err := strconv.ParseInt(s, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("node %q: want a number", s)
		}
		nodes = append(nodes, ids.NodeID(n))
	}
	return nodes, nil
}
