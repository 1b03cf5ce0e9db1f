package adminhttp

import (
	"maps"
	"slices"
	"strings"

	"dyno/engine/metadata"
)

// machineKeys lists the broker configs that describe one machine. All other broker configs must agree, because their
// effect would otherwise change with the leader, the coordinator or the controller.
var machineKeys = []string{
	"broker.id", "broker.rack", "log.cleaner.dedupe.buffer.size", "log.cleaner.io.max.bytes.per.second",
	"log.segment.bytes",
}

// sharedSettings returns the node's settings that must agree on all nodes. It omits dynamic configs: a cluster-wide
// value overrides all files, and a value for one node is deliberate.
func (s *Server) sharedSettings() map[string]string {
	settings := map[string]string{}
	maps.Copy(settings, s.Settings)
	if !s.Life.Serving() {
		return settings
	}
	view := s.Meta.Configs()
	view.BatchBytesMax = 0
	for _, v := range view.BrokerConfigs() {
		static := v.Source == metadata.SourceStatic || v.Source == metadata.SourceDefault
		if static && !v.Key.NoEffect && !slices.Contains(machineKeys, v.Key.Name) {
			settings[v.Key.Name] = strings.ToLower(strings.ReplaceAll(v.Value, " ", ""))
		}
	}
	return settings
}
