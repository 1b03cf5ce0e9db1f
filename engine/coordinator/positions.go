package coordinator

import (
	"slices"

	"dyno/engine/ids"
)

// Position is a group's committed offset in one partition. A group without offsets has one Position with no Topic.
type Position struct {
	Group, State string
	Members      int
	Topic        string
	Partition    ids.Partition
	Offset       ids.Offset
	IdleMS       int64 // time since the offset last changed; committing the same offset again is not a change
}

// Positions returns the positions of all groups, in no particular order. It omits the topics that a group's members
// have stopped subscribing to. A shard that is loading or has stopped has no positions.
func (s *Shard) Positions() []Position { return s.AppendPositions(nil) }

// AppendPositions appends the result of Positions to a list.
func (s *Shard) AppendPositions(list []Position) []Position {
	nowMS := s.cfg.NowMS()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		return list
	}
	count := 0
	for _, g := range s.groups {
		count += max(1, len(g.offsets))
	}
	list = slices.Grow(list, count)
	for _, g := range s.groups {
		before := len(list)
		at := Position{Group: g.name, State: g.phase.String(), Members: len(g.members) + len(g.consumers)}
		if g.usesConsumerProtocol() {
			at.State = g.consumerState()
		}
		reads, all := g.subscribed()
		for p := range g.offsets.all {
			o := s.offsetAt(g, p, true)
			if o == nil || o.at < 0 {
				continue
			}
			if at.Members == 0 || all || reads[p.topic] {
				at.Topic = p.topic
				at.Partition = ids.Partition(p.partition)
				at.Offset = ids.Offset(o.at)
				at.IdleMS = nowMS - o.changedMS
				list = append(list, at)
			}
		}
		if len(list) == before {
			list = append(list, at)
		}
	}
	return list
}
