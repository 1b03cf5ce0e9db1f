package metastore

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/hosting"
	"dyno/internal/txn"
)

// Down reports whether a node is fenced or not registered.
func Down(img *metadata.Image, node ids.NodeID) bool {
	b, ok := img.Broker(node)
	return !ok || b.Fenced
}

// CountUp returns how many of the nodes are not down. The node given as the last argument is not counted.
func CountUp(img *metadata.Image, nodes []ids.NodeID, except ids.NodeID) (up int) {
	for _, node := range nodes {
		if node != except && !Down(img, node) {
			up++
		}
	}
	return up
}

// NodesOf returns the nodes of a partition's replicas, with the preferred leader first.
func NodesOf(p *metadata.Partition) (nodes []ids.NodeID) {
	for _, r := range p.Replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

// SiteOf returns the site (data center) of a node. A node without a rack counts as a separate site.
func SiteOf(img *metadata.Image, node ids.NodeID) string {
	if b, ok := img.Broker(node); ok && b.Rack != "" {
		return ids.Site(b.Rack)
	}
	return fmt.Sprint("node ", node)
}

// MinSites returns the number of sites that must store each record of topic t.
func MinSites(v metadata.View, t *metadata.Topic) int {
	if hosting.IsInternal(t.Name) {
		return internalMinSites(v, t)
	}
	return v.TopicSettings(t).MinInsyncSites
}

// internalMinSites is MinSites for an internal topic. The result never exceeds the sites that each partition spans.
//
// If any topic must survive the loss of a site, the decisions and the offsets of transactions must survive too. A
// cluster without transactions keeps its groups available instead, because a lost commit only repeats a few records.
// The topic's own min.insync.sites overrides both rules.
func internalMinSites(v metadata.View, t *metadata.Topic) (sites int) {
	byDefault := v.Broker(metadata.MinSitesKey).Int() > 1
	needsSites := func(o *metadata.Topic) bool {
		return (byDefault || o.Configs[metadata.MinSitesKey] != "") && !hosting.IsInternal(o.Name) && MinSites(v, o) > 1
	}
	_, transactions := v.Image.Topic(txn.Topic)
	switch {
	case v.Image.Level() < metadata.LevelBudgets: // An older coordinator would load only the visible records.
	case t.Configs[metadata.MinSitesKey] != "":
		sites = v.TopicSettings(t).MinInsyncSites
	case transactions && slices.ContainsFunc(v.Image.Topics(), needsSites):
		sites = 2
	}
	for i := 0; sites > 1 && i < len(t.Partitions); i++ {
		sites = min(sites, countSites(v.Image, NodesOf(&t.Partitions[i])))
	}
	return sites
}

// CheckSites refuses to place a partition on fewer than minSites sites, because the partition would accept no records.
// The "before" argument holds the partition's current nodes, or nil for a new partition. A placement that spans at
// least as many sites as the current nodes is always allowed.
func CheckSites(img *metadata.Image, topic string, minSites int, nodes, before []ids.NodeID) error {
	if minSites <= 1 {
		return nil
	}
	if sites := countSites(img, nodes); sites < minSites && (before == nil || sites < countSites(img, before)) {
		return fmt.Errorf("nodes %v span only %d sites, but %s of topic %s requires at least %d",
			nodes, sites, metadata.MinSitesKey, topic, minSites)
	}
	return nil
}

func countSites(img *metadata.Image, nodes []ids.NodeID) int {
	sites := map[string]bool{}
	for _, n := range nodes {
		sites[SiteOf(img, n)] = true
	}
	return len(sites)
}
