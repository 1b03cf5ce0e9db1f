package gossip

import (
	"errors"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. The callbacks run on memberlist's goroutines, and most of them run under
// memberlist's lock, so they must not call back into memberlist.
type delegate struct{ g *Gossip }

var (
	_ memberlist.Delegate      = delegate{}
	_ memberlist.AliveDelegate = delegate{}
	_ memberlist.MergeDelegate = delegate{}
	_ memberlist.EventDelegate = delegate{}
	_ memberlist.PingDelegate  = delegate{}
)

// NodeMeta implements memberlist.Delegate. Info.check has verified that the metadata fits the size limit.
func (d delegate) NodeMeta(int) []byte {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	return d.g.self.appendMeta(nil)
}

// NotifyAlive implements memberlist.AliveDelegate. It rejects nodes of other clusters, and it rejects new members once
// MembersMax is reached.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	err := d.check(n)
	if err == nil {
		err = d.admit(n.Name)
	}
	d.g.refused("member rejected", err, "member", n.Name)
	return err
}

// NotifyMerge implements memberlist.MergeDelegate. It rejects the whole member list of a node if the list contains a
// member of another cluster.
func (d delegate) NotifyMerge(list []*memberlist.Node) error {
	for _, n := range list {
		if err := d.check(n); errors.Is(err, ErrForeignCluster) {
			d.g.refused("member list of a peer rejected", err, "member", n.Name)
			return err
		}
	}
	return nil
}

func (d delegate) check(n *memberlist.Node) error {
	i, err := decode(n.Name, n.Meta)
	if err == nil && i.Cluster != d.g.cfg.Self.Cluster {
		err = ErrForeignCluster
	}
	return err
}

func (d delegate) admit(name string) error {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	if _, ok := d.g.admitted[name]; !ok && len(d.g.admitted) >= d.g.cfg.MembersMax {
		return ErrLimit
	}
	d.g.admitted[name] = d.g.refreshes
	return nil
}

// refused counts and logs a rejected connection or member. It does nothing if err is nil.
func (g *Gossip) refused(what string, err error, args ...any) {
	if err == nil {
		return
	}
	g.count.refuse(err)
	g.logs.warn(what, err, args...)
}

// NotifyJoin, NotifyLeave and NotifyUpdate implement memberlist.EventDelegate.
func (d delegate) NotifyJoin(*memberlist.Node)   { d.g.kick() }
func (d delegate) NotifyLeave(*memberlist.Node)  { d.g.kick() }
func (d delegate) NotifyUpdate(*memberlist.Node) { d.g.kick() }

// kick wakes the goroutine of Gossip.run, which then refreshes the member list.
func (g *Gossip) kick() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// NotifyPingComplete implements memberlist.PingDelegate. It records that no probe is in flight.
func (d delegate) NotifyPingComplete(*memberlist.Node, time.Duration, []byte) {
	d.g.wire.probeUntil.Store(0)
}

// AckPayload implements memberlist.PingDelegate, and the methods below it implement memberlist.Delegate. They do
// nothing, because this package sends no payloads of its own.
func (d delegate) AckPayload() []byte              { return nil }
func (d delegate) NotifyMsg([]byte)                {}
func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (d delegate) LocalState(bool) []byte          { return nil }
func (d delegate) MergeRemoteState([]byte, bool)   {}
