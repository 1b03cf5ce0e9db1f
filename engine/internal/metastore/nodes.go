package metastore

import (
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/txn"
	"dyno/engine/metadata"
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

// MinSites returns the number of sites that must store each record of topic t. An internal topic ignores the broker's
// default, so that groups and transactions on other topics stay available while a site is down.
func MinSites(v metadata.View, t *metadata.Topic) int {
	own, internal := t.Configs[metadata.MinSitesKey] != "", hosting.IsInternal(t.Name)
	switch {
	case !internal && !own:
		return int(v.Broker(metadata.MinSitesKey).Int())
	case !internal:
		return v.TopicSettings(t).MinInsyncSites
	case !own || v.Image.Level() < metadata.LevelBudgets: // An older coordinator would load only the visible records.
		return 0
	}
	sites := v.TopicSettings(t).MinInsyncSites
	for i := range t.Partitions {
		sites = min(sites, countSites(v.Image, NodesOf(&t.Partitions[i])))
	}
	return sites
}

// SitesToSpan returns the number of sites that a partition of topic t must keep when it moves. An internal topic must
// also keep the sites that a transaction may need (see txn.Sites), unless the topic has its own min.insync.sites.
func SitesToSpan(v metadata.View, t *metadata.Topic) int {
	sites := MinSites(v, t)
	_, transactions := v.Image.Topic(txn.Topic)
	inheritsSites := transactions && hosting.IsInternal(t.Name) && t.Configs[metadata.MinSitesKey] == ""
	if inheritsSites && v.Image.Level() >= metadata.LevelBudgets {
		for _, other := range v.Image.Topics() {
			if !hosting.IsInternal(other.Name) {
				sites = max(sites, MinSites(v, other))
			}
		}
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
