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
)

// operate does what operators do: replicas move, topics come and go, groups are looked at.
func (r *run) operate(ctx context.Context) {
	rng := r.chance(2)
	for number := 0; ; number++ {
		pause(ctx, time.Duration(rng.IntN(3000))*time.Millisecond)
		if ctx.Err() != nil {
			return
		}
		once, cancel := context.WithTimeout(ctx, 10*time.Second)
		switch rng.IntN(7) {
		case 0:
			p := r.parts[rng.IntN(len(r.parts))]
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
					_, _ = r.admin.DeleteTopic(once, name) // it may stay
				}
			}
		case 2:
			r.upgrade(once, 1+rng.IntN(len(r.c.nodes)))
		case 3:
			query := []string{"", "", "?cancel=true", fmt.Sprint("?fewer_racks=true&empty=", 1+rng.IntN(len(r.c.nodes)))}[rng.IntN(4)]
			if _, err := r.page(once, http.MethodPost, 1+rng.IntN(len(r.c.nodes)), "/cluster/rebalance"+query); err != nil {
				r.t.note("rebalance%s: %v", query, err)
			} else {
				r.facts.count(&r.facts.counts.Plans)
			}
		default:
			g := groups[rng.IntN(len(groups))]
			if _, err := r.offsets(once, g); err != nil && ctx.Err() == nil {
				r.t.note("offsets of %s: %v", g, err)
			}
		}
		cancel()
	}
}

// comeAndGo has a node join the cluster, and leave it, until ctx ends.
func (r *run) comeAndGo(ctx context.Context, n *node) {
	rng := r.chance(4)
	for {
		pause(ctx, time.Duration(rng.IntN(8000))*time.Millisecond)
		if ctx.Err() != nil {
			return
		}
		change, done, count := "add-node", "is in use", &r.facts.counts.Added
		if !n.isOut() {
			if change, done, count = "remove-node", "unknown broker", &r.facts.counts.Removed; rng.IntN(4) > 0 { // else it is refused
				if err := r.empty(ctx, n.id); err != nil {
					r.t.note("node %d is not emptied: %v", n.id, err)
					continue
				}
			}
		}
		if !r.settle(fmt.Sprintf("/cluster/%s?node=%d", change, n.id), done) {
			if rng.IntN(2) == 0 { // it may be for want of a level
				once, cancel := context.WithTimeout(ctx, 5*time.Second)
				r.upgrade(once, 1+rng.IntN(len(r.c.founders)))
				cancel()
			}
			continue
		}
		r.facts.count(count)
		var err error
		if n.isOut() {
			err = n.enter()
			n.start()
		} else {
			err = n.leave()
		}
		r.t.note("%s %d: %v", change, n.id, err)
	}
}

// settle asks for a change until it is made or refused: an answer may be lost. done is what a repetition
// hears.
func (r *run) settle(path, done string) bool {
	patience := r.patience()
	for number := 0; ; number++ {
		once, cancel := context.WithTimeout(patience, 5*time.Second)
		_, err := r.page(once, http.MethodPost, 1+number%len(r.c.founders), path)
		cancel()
		switch {
		case err == nil, strings.Contains(err.Error(), done):
			return true
		case strings.Contains(err.Error(), "409 ") && !strings.Contains(err.Error(), "timed out"):
			r.t.note("%s: %v", path, err)
			return false
		case patience.Err() != nil:
			r.t.violation("%s: no answer: %v", path, err)
			return false
		}
		pause(patience, 100*time.Millisecond)
	}
}

// empty has the others take what a node holds.
func (r *run) empty(ctx context.Context, id int) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	return eventually(ctx, func() error {
		text, err := r.page(ctx, http.MethodPost, 1, fmt.Sprint("/cluster/rebalance?fewer_racks=true&empty=", id))
		if err == nil && !strings.Contains(string(text), `"count": 0`) {
			err = errors.New("its replicas are on their way")
		}
		return err
	})
}

// watch looks at a group's offsets again and again.
func (r *run) watch(ctx context.Context, group string) {
	for ctx.Err() == nil {
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, _ = r.offsets(once, group) // nobody may coordinate it at this moment
		cancel()
		pause(ctx, 50*time.Millisecond)
	}
}

// offsets gives a group's offsets, which must have reached what was accepted before the question.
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
			continue
		}
		pause(ctx, 200*time.Millisecond) // who went back may hear of it later
		if _, now := r.facts.committed(group); now == rewinds {
			r.t.violation("group %s: offset of %v is %d, and %d was accepted", group, p, at.At, o)
		}
	}
	return got, nil
}

// upgrade raises the cluster's level, which needs all nodes.
func (r *run) upgrade(ctx context.Context, node int) {
	level := int64(0)
	if text, err := r.page(ctx, http.MethodPost, node, "/cluster/upgrade"); err != nil {
		r.t.note("node %d upgrades: %v", node, err)
	} else if _, err := fmt.Sscanf(string(text), "the cluster has level %d", &level); err != nil {
		r.t.violation("node %d upgrades: %q: %v", node, text, err)
	} else {
		r.facts.count(&r.facts.counts.Upgrades)
		r.level.Store(level)
	}
}

// page asks the admin page of a node.
func (r *run) page(ctx context.Context, method string, node int, path string) ([]byte, error) {
	h := r.machine()
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return h.Dial(ctx, addr) }}}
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
