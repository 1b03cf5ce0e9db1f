package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/internal/sleep"
)

// operate performs random administrative operations until ctx is done. It moves replicas, creates and deletes topics,
// raises the cluster level, rebalances, and fetches group offsets.
func (r *run) operate(ctx context.Context) {
	rng := r.newRand(2)
	for number := 0; ; number++ {
		sleep.For(ctx, time.Duration(rng.IntN(3000))*time.Millisecond)
		if ctx.Err() != nil {
			return
		}
		once, cancel := context.WithTimeout(ctx, 10*time.Second)
		switch rng.IntN(7) {
		case 0:
			p := r.parts[rng.IntN(len(r.parts))]
			if rng.IntN(3) > 0 {
				p = movedParts[rng.IntN(len(movedParts))]
			}
			var to []int32
			for _, i := range rng.Perm(len(r.c.nodes))[:3] {
				to = append(to, int32(i+1))
			}
			var req kadm.AlterPartitionAssignmentsReq
			req.Assign(p.topic, p.partition, to)
			if res, err := r.admin.AlterPartitionAssignments(once, req); err == nil && res.Error() == nil {
				r.facts.count(&r.facts.counts.Moves)
				r.t.note("%v moves to %v", p, to)
			}
		case 1:
			name := fmt.Sprintf("brief-%d", number)
			if _, err := r.admin.CreateTopic(once, int32(1+rng.IntN(4)), 3, nil, name); err == nil {
				r.facts.count(&r.facts.counts.Topics)
				if rng.IntN(2) == 0 {
					_, _ = r.admin.DeleteTopic(once, name) // a leftover topic does no harm
				}
			}
		case 2:
			r.upgrade(once, 1+rng.IntN(len(r.c.nodes)))
		case 3:
			query := []string{"", "", "?cancel=true",
				fmt.Sprint("?fewer_racks=true&empty=", 1+rng.IntN(len(r.c.nodes)))}[rng.IntN(4)]
			if _, err := r.request(once, http.MethodPost, 1+rng.IntN(len(r.c.nodes)),
				"/cluster/rebalance"+query); err != nil {
				r.t.note("rebalance%s: %v", query, err)
			} else {
				r.facts.count(&r.facts.counts.Plans)
			}
		default:
			g := groups[rng.IntN(len(groups))]
			if _, err := r.offsets(once, g); err != nil && ctx.Err() == nil {
				r.t.note("fetch offsets of group %s: %v", g, err)
			}
		}
		cancel()
	}
}

// churnNode repeatedly adds n to the cluster and removes it again, until ctx is done.
func (r *run) churnNode(ctx context.Context, n *node) {
	rng := r.newRand(4)
	for {
		sleep.For(ctx, time.Duration(rng.IntN(8000))*time.Millisecond)
		if ctx.Err() != nil {
			return
		}
		change := "add-node"
		done := "is in use"
		count := &r.facts.counts.Added
		if !n.isOut() {
			change = "remove-node"
			done = "unknown broker"
			count = &r.facts.counts.Removed
			if rng.IntN(4) > 0 { // otherwise test that removing a node with replicas is refused
				if err := r.empty(ctx, n.id); err != nil {
					r.t.note("empty node %d: %v", n.id, err)
					continue
				}
			}
		}
		if !r.changeMembership(fmt.Sprintf("/cluster/%s?node=%d", change, n.id), done) {
			if rng.IntN(2) == 0 { // the cluster level may be too low for the change
				once, cancel := context.WithTimeout(ctx, 5*time.Second)
				r.upgrade(once, 1+rng.IntN(len(r.c.founders)))
				cancel()
			}
			continue
		}
		r.facts.count(count)
		var err error
		if n.isOut() {
			err = n.join()
			n.start()
		} else {
			err = n.leave()
		}
		r.t.note("%s %d: %v", change, n.id, err)
	}
}

// changeMembership retries a request to add or remove a node until the change is applied or rejected, and reports
// whether it was applied. An error that contains the string in the done argument counts as success, because it means
// that an earlier attempt applied the change but its response was lost.
func (r *run) changeMembership(path, done string) bool {
	ctx := r.timeout()
	for number := 0; ; number++ {
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, err := r.request(once, http.MethodPost, 1+number%len(r.c.founders), path)
		cancel()
		switch {
		case err == nil, strings.Contains(err.Error(), done):
			return true
		case strings.Contains(err.Error(), "409 ") && !strings.Contains(err.Error(), "timed out"):
			r.t.note("%s: %v", path, err)
			return false
		case ctx.Err() != nil:
			r.t.violation("%s: no response: %v", path, err)
			return false
		}
		sleep.For(ctx, 100*time.Millisecond)
	}
}

// empty moves all replicas off a node and waits for the moves to complete.
func (r *run) empty(ctx context.Context, id int) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	return eventually(ctx, func() error {
		text, err := r.request(ctx, http.MethodPost, 1, fmt.Sprint("/cluster/rebalance?fewer_racks=true&empty=", id))
		if err == nil && !strings.Contains(string(text), `"count": 0`) {
			err = errors.New("replicas are still moving")
		}
		return err
	})
}

// watch repeatedly fetches and checks a group's offsets until ctx is done.
func (r *run) watch(ctx context.Context, group string) {
	for ctx.Err() == nil {
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, _ = r.offsets(once, group) // the group may have no coordinator at the moment
		cancel()
		sleep.For(ctx, 50*time.Millisecond)
	}
}

// offsets fetches a group's committed offsets. It reports a violation if a fetched offset is lower than an offset that
// the coordinator accepted before the request.
func (r *run) offsets(ctx context.Context, group string) (kadm.OffsetResponses, error) {
	want, rewinds := r.facts.committed(group)
	got, err := r.admin.FetchOffsets(ctx, group)
	if err != nil {
		return nil, err
	}
	for p, o := range want {
		at, ok := got.Lookup(p.topic, p.partition)
		if at.Err != nil {
			return nil, at.Err
		}
		if ok && at.At >= o {
			r.t.count(offsetsKept)
			continue
		}
		sleep.For(ctx, 200*time.Millisecond) // the response to a commit that lowered the offset may be in flight
		if _, now := r.facts.committed(group); now == rewinds {
			r.t.expect(offsetsKept, false, "group %s: offset of %v is %d, but %d was accepted", group, p, at.At, o)
		}
	}
	return got, nil
}

// upgrade tries to raise the cluster level. All nodes must be up for the upgrade to succeed.
func (r *run) upgrade(ctx context.Context, node int) {
	level := int64(0)
	if text, err := r.request(ctx, http.MethodPost, node, "/cluster/upgrade"); err != nil {
		r.t.note("upgrade through node %d: %v", node, err)
	} else if _, err := fmt.Sscanf(string(text), "the cluster has level %d", &level); err != nil {
		r.t.violation("upgrade through node %d: parse response %q: %v", node, text, err)
	} else {
		r.facts.count(&r.facts.counts.Upgrades)
		r.level.Store(level)
	}
}

// request sends an HTTP request to a node's admin address and returns the body. Any status but 200 is an error.
func (r *run) request(ctx context.Context, method string, node int, path string) ([]byte, error) {
	h := r.newHost()
	dialer := func(ctx context.Context, _, addr string) (net.Conn, error) { return h.Dial(ctx, addr) }
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialer}}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr(node, 9292)+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := web.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, text)
	}
	return text, err
}
