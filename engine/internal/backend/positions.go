package backend

import "dyno/engine/coordinator"

// EachPosition yields the result of Positions, but holds the positions of only one shard at a time. The positions of
// a group are adjacent.
func (g *Groups) EachPosition(yield func(coordinator.Position) bool) {
	var list []coordinator.Position
	for _, s := range g.opened() {
		list = s.AppendPositions(list[:0])
		for _, p := range list {
			if !yield(p) {
				return
			}
		}
	}
}
