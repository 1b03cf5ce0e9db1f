package peers

import (
	"slices"

	"dyno/engine/events"
	"dyno/engine/gossip"
)

// startGossip begins to exchange addresses and state with the other nodes.
func (p *Peers) startGossip() (err error) {
	self, dir := p.cfg.Self, p.cfg.Dir
	self.Cluster = dir.ClusterName()
	self.Node = dir.Node
	self.Directory = dir.Meta().Directory
	p.Gossip, err = gossip.Start(gossip.Config{
		Self: self, Listener: p.mux.gossip, Dial: p.Dial, Seeds: p.seeds, Load: p.measureLoad, Changed: p.MemberChanged,
		ProbeInterval: p.cfg.ProbeInterval, NewsInterval: p.cfg.NewsInterval, Log: p.cfg.Log,
	})
	return err
}

// Announce gossips the node's directory id and Kafka address, both of which can change during startup.
func (p *Peers) Announce(kafkaAddr string) error {
	return p.Gossip.Announce(gossip.Info{
		Directory: p.cfg.Dir.Meta().Directory, Kafka: kafkaAddr, Admin: p.cfg.Self.Admin, Rack: p.cfg.Self.Rack,
	})
}

// seeds returns the initial contacts for gossip: all nodes that the configuration or the metadata lists.
func (p *Peers) seeds() []gossip.Seed {
	var out []gossip.Seed
	for _, peer := range p.cfg.Peers {
		out = append(out, gossip.Seed{Node: peer.Node, Peer: peer.Raft})
	}
	for _, b := range p.cfg.Image().Brokers() {
		if s := (gossip.Seed{Node: b.Node, Peer: b.Raft}); !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	return out
}

// MemberChanged reports a change of another node's state in gossip. Raft is not told: it notices a silent node sooner,
// and it hears nodes through relays that gossip does not use.
func (p *Peers) MemberChanged(m gossip.Member) {
	p.cfg.Events.Event(events.MemberChanged{Node: m.Node, State: string(m.State), Peer: m.Peer})
}

// ReportLoad sets the function that measures the node's load for gossip. Until it is set, gossip publishes a load of 0.
func (p *Peers) ReportLoad(f func() gossip.Load) { p.load.Store(&f) }

func (p *Peers) measureLoad() gossip.Load {
	if f := p.load.Load(); f != nil {
		return (*f)()
	}
	return gossip.Load{}
}
