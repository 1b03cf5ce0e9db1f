package engine

import (
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// sitesOf says where the replicas of a partition are; nothing for a topic that does not ask, nor for the
// one that keeps groups: offsets that are lost with a site cost consumers a few records twice.
func sitesOf(img *metadata.Image, topic string, least int, list []metadata.Replica) replica.Sites {
	if least <= 1 || hosting.KeepsGroups(topic) {
		return replica.Sites{}
	}
	s := replica.Sites{Min: least, Of: map[ids.ReplicaID]string{}}
	for _, r := range list {
		s.Of[r.ID] = siteOf(img, r.Node)
	}
	return s
}

func sitesAsked(v metadata.View, t *metadata.Topic) int { return v.TopicSettings(t).MinInsyncSites }

// spans refuses nodes for the replicas of a partition that are on fewer sites than its topic asks for, since
// it would take no records; unless those that it had before were on as few.
func spans(img *metadata.Image, topic string, least int, nodes, before []ids.NodeID) error {
	if least <= 1 || hosting.KeepsGroups(topic) {
		return nil
	}
	if on := countSites(img, nodes); on < least && (before == nil || on < countSites(img, before)) {
		return fmt.Errorf("nodes %v are on %d sites, and %s of topic %s is %d", nodes, on, metadata.MinSitesKey, topic, least)
	}
	return nil
}

// spanAll refuses an assignment of partitions of t in the same way.
func spanAll(v metadata.View, t *metadata.Topic, assignment [][]ids.NodeID) error {
	least := sitesAsked(v, t)
	for _, nodes := range assignment {
		if err := spans(v.Image, t.Name, least, nodes, nil); err != nil {
			return fmt.Errorf("%w: %w", kafka.ErrInvalidConfig, err)
		}
	}
	return nil
}

func countSites(img *metadata.Image, nodes []ids.NodeID) int {
	on := map[string]bool{}
	for _, n := range nodes {
		on[siteOf(img, n)] = true
	}
	return len(on)
}

func nodesOf(p *metadata.Partition) (nodes []ids.NodeID) {
	for _, r := range p.Replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

// siteOf is the site of a node; one without a rack has its own, as in package placement.
func siteOf(img *metadata.Image, n ids.NodeID) string {
	if b, ok := img.Broker(n); ok && b.Rack != "" {
		return ids.Site(b.Rack)
	}
	return fmt.Sprint("node ", n)
}
