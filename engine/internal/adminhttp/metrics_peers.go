package adminhttp

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"dyno/engine/gossip"
	"dyno/engine/internal/leadership"
	"dyno/engine/transport"
	"dyno/engine/transport/tcp"
)

// collectPeers reports the metrics of the connections to other nodes. A single-node cluster reports zeros.
func (c *collector) collectPeers(ch chan<- prometheus.Metric) {
	var s tcp.Stats
	if c.Peers != nil {
		s = c.Peers.Stats()
	}
	count(ch, "dyno_peer_sent_messages_total", "Raft messages sent to other nodes.", s.SentMessages)
	count(ch, "dyno_peer_sent_bytes_total", "Bytes sent to other nodes, framing included.", s.SentBytes)
	count(ch, "dyno_peer_sent_frames_total", "Frames sent to other nodes.", s.SentFrames)
	count(ch, "dyno_peer_writes_total", "Calls of writev to other nodes.", s.Writes)
	count(ch, "dyno_peer_received_messages_total", "Raft messages received.", s.ReceivedMessages)
	count(ch, "dyno_peer_received_bytes_total", "Bytes received from other nodes.", s.ReceivedBytes)
	count(ch, "dyno_peer_reads_total", "Reads of sockets to other nodes.", s.Reads)
	count(ch, "dyno_peer_dropped_messages_total", "Raft messages dropped; Raft sends them again.", s.Overflowed,
		"reason", "queue_full")
	count(ch, "dyno_peer_dropped_messages_total", "Raft messages dropped; Raft sends them again.", s.Unreachable,
		"reason", "unreachable")
	count(ch, "dyno_peer_dropped_messages_total", "Raft messages dropped; Raft sends them again.", s.TooLarge, "reason",
		"too_large")
	count(ch, "dyno_peer_connects_total", "Connections made to other nodes.", s.Connects)
	count(ch, "dyno_peer_connects_failed_total", "Attempts to connect to other nodes that failed.", s.ConnectsFailed)
	count(ch, "dyno_peer_lost_total", "Connections to other nodes that broke.", s.Lost)
	count(ch, "dyno_peer_refused_total", "Connections from other nodes that were refused.", s.Refused.ForeignCluster,
		"reason", "foreign_cluster")
	count(ch, "dyno_peer_refused_total", "Connections from other nodes that were refused.", s.Refused.WrongNode,
		"reason", "wrong_node")
	count(ch, "dyno_peer_refused_total", "Connections from other nodes that were refused.", s.Refused.Version, "reason",
		"version")
	count(ch, "dyno_peer_refused_total", "Connections from other nodes that were refused.",
		s.Refused.Garbage+s.Refused.Slow+s.Refused.Limit, "reason", "other")
	count(ch, "dyno_peer_broken_frames_total", "Connections closed because of a damaged frame.",
		s.Corrupt+s.Malformed+s.FrameTooLarge)
	for _, p := range c.Raft.Neighbors() {
		node, silent := strconv.Itoa(int(p.Node)), 0
		if p.Silent {
			silent = 1
		}
		gauge(ch, "dyno_peer_silent", "1 while a node has been silent for an election timeout.", silent, "peer", node)
		count(ch, "dyno_peer_silences_total", "Times a node was silent for an election timeout.", p.Lost, "peer", node)
	}
	c.collectView(ch)
	for _, p := range s.Peers {
		node := strconv.Itoa(int(p.Node))
		for lane := range p.Lanes {
			l := &p.Lanes[lane]
			up := 0
			if l.Connected {
				up = 1
			}
			name := transport.Lane(lane).String()
			gauge(ch, "dyno_peer_connected", "1 while a traffic class (lane) is connected to a peer.", up, "peer", node,
				"lane", name)
			gauge(ch, "dyno_peer_queue_bytes", "Bytes queued for a peer, by traffic class (lane).", l.QueueBytes,
				"peer", node, "lane", name)
		}
	}
}

// collectView reports what this node knows of each node's health.
func (c *collector) collectView(ch chan<- prometheus.Metric) {
	count(ch, "dyno_peer_relayed_messages_total", "Raft messages forwarded between two nodes whose link is broken.",
		c.View.Relayed.Load())
	count(ch, "dyno_peer_paced_messages_total", "Raft messages of a backlog that waited for spare bandwidth.",
		c.View.Paced.Load())
	count(ch, "dyno_handovers_total", "Leadership transfers that this node requested because it was slow or cut off.",
		c.Leadership.HandOver.Transfers.Load())
	count(ch, "dyno_withdrawals_total", "Times that this node gave up its leaderships because it could not commit.",
		c.Leadership.Stalls.Withdrawals.Load())
	for _, s := range c.View.All() {
		if s.Node != c.Dir.Node {
			gauge(ch, "dyno_peer_relay_node", "The node that relays the traffic to a peer, or 0 if the link works.",
				int(s.Via), "peer", strconv.Itoa(int(s.Node)))
		}
	}
}

// collectLag reports, for each peer, the lag of its followers in the partitions that this node leads. The values come
// from the last round of the leadership loop, which runs every second.
func (c *collector) collectLag(ch chan<- prometheus.Metric) {
	l := &c.Leadership.Lags
	for why := range leadership.Reasons {
		count(ch, "dyno_isr_shrinks_total", "Followers that left the in-sync set of a partition that this node "+
			"leads, by reason.", l.Shrinks[why].Load(), "reason", why.String())
	}
	count(ch, "dyno_isr_expands_total", "Followers that joined the in-sync set of a partition that this node leads.",
		l.Expands.Load())
	last := l.Last.Load()
	if last == nil {
		return
	}
	for site, lag := range last.Sites {
		gauge(ch, "dyno_site_lag_entries_max", "Largest number of committed entries that a site lacks, in the "+
			"partitions that this node leads.", uint64(lag), "site", site)
	}
	for node, of := range last.Nodes {
		peer := strconv.Itoa(int(node))
		gauge(ch, "dyno_replica_lag_entries_max", "Largest number of committed entries that a follower on a peer "+
			"lacks, in the partitions that this node leads.", uint64(of.Max), "peer", peer)
		for why, n := range of.OutOfSync {
			gauge(ch, "dyno_replicas_out_of_sync", "Followers on a peer that are out of sync, in the partitions that "+
				"this node leads, by reason.", n, "peer", peer, "reason", leadership.Reason(why).String())
		}
	}
}

// collectGossip reports the node states and the counters of the gossip protocol. A single-node cluster reports zeros.
func (c *collector) collectGossip(ch chan<- prometheus.Metric) {
	var s gossip.Stats
	members := map[gossip.State]int{}
	if c.Peers != nil {
		s = c.Peers.Gossip.Stats()
		for _, m := range c.Peers.Gossip.Members() {
			members[m.State]++
		}
	}
	for _, state := range gossip.States {
		gauge(ch, "dyno_gossip_members", "Nodes by their state in gossip, including this node.", members[state],
			"state", string(state))
	}
	count(ch, "dyno_gossip_packets_total", "Gossip packets by direction.", s.PacketsIn, "direction", "in")
	count(ch, "dyno_gossip_packets_total", "Gossip packets by direction.", s.PacketsOut, "direction", "out")
	count(ch, "dyno_gossip_streams_total", "Full state exchanges with another node.", s.StreamsIn, "direction", "in")
	count(ch, "dyno_gossip_streams_total", "Full state exchanges with another node.", s.StreamsOut, "direction", "out")
	count(ch, "dyno_gossip_dropped_packets_total", "Packets that could not be sent.", s.Overflowed, "reason",
		"queue_full")
	count(ch, "dyno_gossip_dropped_packets_total", "Packets that could not be sent.", s.Lost, "reason", "unreachable")
	count(ch, "dyno_gossip_dials_failed_total", "Failed attempts to connect in order to send packets.", s.DialsFailed)
	count(ch, "dyno_gossip_refused_total", "Connections and members that were refused.", s.Refused.ForeignCluster,
		"reason", "foreign_cluster")
	count(ch, "dyno_gossip_refused_total", "Connections and members that were refused.", s.Refused.Malformed, "reason",
		"malformed")
	count(ch, "dyno_gossip_refused_total", "Connections and members that were refused.", s.Refused.Limit, "reason",
		"limit")
}
