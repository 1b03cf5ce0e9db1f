package checksum

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// fakeReplica holds the offsets 0 to 2, in one batch each.
type fakeReplica struct {
	generation atomic.Uint64
	cleaning   bool // each read is followed by a new generation
	empty      bool // reads return nothing
}

func (r *fakeReplica) Offsets() partition.Offsets { return partition.Offsets{HighWatermark: 3} }

func (r *fakeReplica) Generation() partition.Generation {
	return partition.Generation{First: ids.LogIndex(r.generation.Load())}
}

func (r *fakeReplica) Read(args partition.ReadArgs) (res partition.ReadResult, _ error) {
	if r.cleaning {
		r.generation.Add(1)
	}
	if b, _ := partition.Gap(args.Offset, args.Offset+1); !r.empty {
		res.Batches = [][]byte{b}
	}
	return res, nil
}

func TestChecksumGenerations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := checksumOf(t.Context(), &fakeReplica{empty: true}, -1, -1, 0); !errors.Is(err, errRangeNotHeld) {
			t.Errorf("an empty read: %v", err)
		}
		if _, err := checksumOf(t.Context(), &fakeReplica{cleaning: true}, -1, -1, 0); !errors.Is(err, errCompacted) {
			t.Errorf("a new generation during the read: %v", err)
		}
		r := new(fakeReplica)
		time.AfterFunc(time.Second, func() { r.generation.Store(7) })
		if sum, err := awaitChecksum(t.Context(), r, 0, 3, 7, 0); err != nil || sum.Generation != 7 {
			t.Errorf("a replica that catches up: %+v, %v", sum, err)
		}
		if _, err := awaitChecksum(t.Context(), r, 0, 3, 8, 0); !errors.Is(err, errRangeNotHeld) {
			t.Errorf("a replica that stays behind: %v", err)
		}
	})
}

// TestCompareGenerations gives two nodes a script of answers. A generation of 0 stands for an interrupted checksum.
func TestCompareGenerations(t *testing.T) {
	type answers = []struct{ generation, crc int }
	for name, c := range map[string]struct {
		script  answers // repeats; the leader answers first
		problem string
	}{
		"a pass between the replicas": {answers{{1, 1}, {2, 2}, {2, 2}, {2, 2}}, ""},
		"a pass during a checksum":    {answers{{0, 0}, {2, 2}, {2, 2}, {2, 2}}, ""},
		"constant passes":             {answers{{1, 1}, {2, 2}}, "not compared: log compaction"},
		"a real difference":           {answers{{1, 1}, {2, 2}, {2, 2}, {2, 3}}, "nodes 1 and 2 hold different bytes"},
	} {
		var calls atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			i := int(calls.Add(1)-1) % len(c.script)
			if i%2 == 1 && c.script[i-1].generation > 0 && r.FormValue("generation") == "" {
				t.Errorf("%s: the follower is not told to wait for the leader's generation", name)
			}
			if a := c.script[i]; a.generation == 0 {
				w.WriteHeader(http.StatusPreconditionFailed)
			} else {
				writeJSON(w, Checksum{Node: ids.NodeID(1 + i%2), Generation: ids.LogIndex(a.generation),
					CRC32C: uint32(a.crc)})
			}
		}))
		addr := server.Listener.Addr().String()
		got := comparePartition(t.Context(), server.Client(), map[ids.NodeID]string{1: addr, 2: addr},
			&layout{Topic: "t", Leader: 1, Replicas: []ids.NodeID{1, 2}})
		server.Close()
		if got.Same != (c.problem == "") || !strings.HasPrefix(got.Problem, c.problem) ||
			got.Compacting != (name == "constant passes") {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// If all admin addresses lead to one node, that node must not be compared with itself.
func TestOneNodeAtAllAddresses(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, Checksum{Node: 1})
	}))
	defer server.Close()
	addr := server.Listener.Addr().String()
	got := comparePartition(t.Context(), server.Client(), map[ids.NodeID]string{1: addr, 2: addr, 3: addr},
		&layout{Topic: "t", Replicas: []ids.NodeID{1, 2, 3}})
	if got.Same || len(got.Replicas) != 1 || !strings.Contains(got.Problem, "--admin") {
		t.Errorf("%+v", got)
	}
}

// Steps that change other parts do not keep a partition from being compared, and do not hide a difference.
func TestCompareInParts(t *testing.T) {
	for _, differsAt := range []int{-1, 40} {
		var calls atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			call := calls.Add(1) - 1
			from, _ := strconv.Atoi(r.FormValue("from"))
			sum := Checksum{Node: ids.NodeID(1 + call%2), From: ids.Offset(from), To: ids.Offset(min(from+10, 75)),
				Generation: ids.LogIndex(1 + (call+call%4/3)/2*2)} // every other pair has two generations
			if sum.Bytes = int64(sum.To-sum.From) * partBytes / 10; from == differsAt {
				sum.CRC32C = uint32(sum.Node)
			}
			if !r.Form.Has("part") {
				w.WriteHeader(http.StatusPreconditionFailed)
			}
			writeJSON(w, sum)
		}))
		addr := server.Listener.Addr().String()
		got := comparePartition(t.Context(), server.Client(), map[ids.NodeID]string{1: addr, 2: addr},
			&layout{Topic: "t", Leader: 1, Replicas: []ids.NodeID{1, 2}})
		server.Close()
		if differsAt < 0 && (!got.Same || got.Replicas[1].From != 0 || got.Replicas[1].To != 75) ||
			differsAt >= 0 && !strings.HasSuffix(got.Problem, "different bytes in [40, 50)") {
			t.Errorf("%+v", got)
		}
	}
	r := &fakeReplica{cleaning: true}
	if sum, err := checksumOf(t.Context(), r, -1, -1, 100); sum.To != 2 || !errors.Is(err, errCompacted) {
		t.Errorf("a part that changes: %+v, %v", sum, err)
	}
}
