package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dyno/engine/ids"
)

// checkSettings compares each setting among the nodes that report it. An older dyno reports fewer settings, or none.
func (a *assessment) checkSettings() {
	nodes := map[string]map[string][]ids.NodeID{} // by name and value
	for _, id := range a.nodes {
		for name, value := range a.answers[id].Settings {
			if nodes[name] == nil {
				nodes[name] = map[string][]ids.NodeID{}
			}
			nodes[name][value] = append(nodes[name][value], id)
		}
	}
	security := func(name string) int { return oneIf(strings.HasPrefix(name, "security.")) }
	for _, name := range slices.SortedFunc(maps.Keys(nodes), func(x, y string) int {
		return cmp.Or(security(y)-security(x), cmp.Compare(x, y))
	}) {
		if len(nodes[name]) == 1 {
			continue
		}
		var values []string
		for _, value := range slices.Sorted(maps.Keys(nodes[name])) {
			values = append(values, fmt.Sprintf("%q on %s", value, formatNumbered("node", nodes[name][value])))
		}
		a.add(settingsDiffer, "%s is %s.", name, strings.Join(values, ", but "))
	}
	a.checkBatchSizes()
}

// checkBatchSizes looks for nodes that cannot store a batch which another node would accept. The sizes of WAL segments
// may differ while no topic allows such a batch.
func (a *assessment) checkBatchSizes() {
	if a.configs == nil {
		return
	}
	view := *a.configs
	for _, r := range a.answers {
		view.BatchBytesMax = max(view.BatchBytesMax, r.BatchBytesMax)
	}
	for _, id := range a.nodes {
		limit := a.answers[id].BatchBytesMax
		if limit == 0 || limit == view.BatchBytesMax {
			continue
		}
		for _, t := range a.image.Topics() {
			if allowed := int64(view.TopicSettings(t).MaxMessageBytes); allowed > limit {
				a.add(settingsDiffer, "Topic %s allows batches of %d bytes, but wal.segment_bytes or "+
					"limits.request_bytes_max limits node %d to %d bytes.", t.Name, allowed, id, limit)
				break
			}
		}
	}
}
