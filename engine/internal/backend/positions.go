package backend

import "dyno/engine/coordinator"

// EachPosition yields the result of Positions, but holds the positions of only one shard at a time. The positions of
// a group are adjacent.
func (g *Groups) EachPosition(yield func(coordinator.Position) bool) {
	for _, s := range g.opened() {
		for _, p := range s.Positions() {
			if !yield(p) {
				return
			}
		}
	}
}
