package repair

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting/hostingtest"
)

func TestNodeThatHangsIsSkippedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.peers[0] = hanging
		entries := admin.Copy{Group: n.group, From: 1, To: 2}
		snapshot := admin.Copy{Group: ids.MetadataGroup, Checkpoint: true}
		for _, step := range []struct {
			name        string
			pause, want time.Duration
			request     admin.Copy
		}{
			{"the first request for a snapshot", 0, copyTimeout, snapshot},
			{"a request soon after the timeout", copyTimeout - 1, 0, entries},
			{"a later request for entries", 1, copyTimeout, entries},
			{"a later request for a snapshot", copyTimeout, largeCopyTimeout, snapshot},
		} {
			time.Sleep(step.pause)
			began := time.Now()
			_, err := n.r.request(t.Context(), 2, step.request)
			if took := time.Since(began); err == nil || took != step.want {
				t.Errorf("%s returns %v after %v, want an error after %v", step.name, err, took, step.want)
			}
		}
		if _, err := n.r.request(t.Context(), 3, entries); err != nil {
			t.Errorf("a request to another node returns %v", err)
		}
	})
}

func TestCopyStopsBeforeADamagedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.damage(hostingtest.WALDir, 4)
		damaged, last := n.entry(4), n.intact[len(n.intact)-1]
		c := n.read(1, last.Index+1)
		if !reflect.DeepEqual(c.Entries, n.intact[:damaged.Lo-1]) || c.Damaged != 0 {
			t.Errorf("got %d entries and %d damaged entries, want the entries before %d",
				len(c.Entries), c.Damaged, damaged.Lo)
		}
		want := admin.Copied{Damaged: 1, Term: last.Term, Committed: last.Index, CommittedTerm: last.Term, Leads: true}
		if c = n.read(damaged.Lo, last.Index+1); !reflect.DeepEqual(c, want) {
			t.Errorf("the response for the damaged entry is %+v, want %+v", c, want)
		}
		if q := n.r.entry(n.group); q == nil || !slices.Equal(q.reported, []span{damaged}) {
			t.Errorf("the request has not scheduled the repair of %v: %+v", damaged, q)
		}
	})
}

func TestRefusedRequestsForCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for name, tt := range map[string]struct {
			r       *Repairer
			cluster string
			want    admin.Kind
		}{
			"another cluster":     {n.r, "other", admin.Foreign},
			"the WAL is not open": {New(n.r.Config), n.Dir.ClusterName(), admin.NotLeader},
		} {
			c, err := tt.r.Copy(t.Context(), admin.Copy{Cluster: tt.cluster, Group: n.group, From: 1, To: 5})
			refusal, ok := errors.AsType[*admin.Error](err)
			if !ok || refusal.Kind != tt.want || len(c.Entries) > 0 {
				t.Errorf("%s: got %d entries and %v, want an error of kind %v", name, len(c.Entries), err, tt.want)
			}
		}
	})
}
