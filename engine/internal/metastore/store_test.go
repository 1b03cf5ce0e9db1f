package metastore_test

import (
	"errors"
	"fmt"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

func TestChangeInAnotherTermIsRefused(t *testing.T) {
	n := metatest.Start(t, "", "")
	term, fence := n.Meta.Group.Status().Term, &metadata.FenceBroker{Node: 2, Incarnation: 1}
	err := n.Meta.ChangeInTerm(t.Context(), term+1, fence)
	if !errors.Is(err, metastore.ErrDeposed) || metastore.Down(n.Meta.Image(), 2) {
		t.Errorf("in another term: %v", err)
	}
	if err := n.Meta.ChangeInTerm(t.Context(), term, fence); err != nil || !metastore.Down(n.Meta.Image(), 2) {
		t.Errorf("in the current term: %v", err)
	}
}

func TestErrorsCrossNodes(t *testing.T) {
	n := metatest.Start(t, "")
	own := metastore.ErrorKind{Err: errors.New("own"), Kind: admin.NoPlan}
	for _, want := range []error{
		replica.ErrNotLeader, replica.ErrOverloaded, replica.ErrTimeout, replica.ErrDiskFull, multiraft.ErrTooLarge,
		metadata.ErrTopicExists, own.Err,
	} {
		sent := fmt.Errorf("context: %w", want)
		encoded := n.Meta.EncodeError(sent, own)
		if got := metastore.DecodeError(encoded, own); errors.Is(encoded, want) || !errors.Is(got, want) ||
			got.Error() != sent.Error() {
			t.Errorf("%v arrived as %v", sent, got)
		}
	}
	if err := metastore.DecodeError(n.Meta.EncodeError(nil)); err != nil {
		t.Errorf("nil arrived as %v", err)
	}
}

func TestCheckMemberNoticesAnotherDirectory(t *testing.T) {
	n := metatest.Start(t, "")
	if err := n.Meta.CheckMember(n.Meta.Image()); err != nil {
		t.Fatal(err)
	}
	if err := n.Dir.Update(func(m *datadir.Meta) { m.Directory = datadir.NewID() }); err != nil {
		t.Fatal(err)
	}
	if err := n.Meta.CheckMember(n.Meta.Image()); !errors.Is(err, datadir.ErrWiped) {
		t.Errorf("got %v, want ErrWiped", err)
	}
}

func TestCheckSites(t *testing.T) {
	img := metatest.Start(t, "a/1", "a/2", "b/1").Meta.Image()
	for _, c := range []struct {
		nodes, before []ids.NodeID
		ok            bool
	}{
		{[]ids.NodeID{1, 3}, nil, true},
		{[]ids.NodeID{1, 2}, nil, false},
		{[]ids.NodeID{1, 2}, []ids.NodeID{1, 3}, false},
		{[]ids.NodeID{1, 2}, []ids.NodeID{1}, true}, // no worse than before
	} {
		if err := metastore.CheckSites(img, "t", 2, c.nodes, c.before); (err == nil) != c.ok {
			t.Errorf("from %v to %v: %v", c.before, c.nodes, err)
		}
	}
}
