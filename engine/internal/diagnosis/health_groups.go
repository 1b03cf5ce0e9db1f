package diagnosis

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/ids"
)

// GroupHealth describes how far a consumer group has read one topic.
type GroupHealth = admin.GroupLag

const (
	// stuckAfter is how long a consumer group may leave records unread without committing a new offset.
	stuckAfter = time.Minute
	// abandonedAfter is the idle time after which a group without members counts as unused instead of stuck.
	abandonedAfter = time.Hour
	// lagsMax limits the pairs of a group and a topic that one node reports; see Health.GroupsLeftOut.
	lagsMax = 50_000
)

// rankLags sums up the positions by group and topic, and keeps the sums that come first according to compareLags. The
// positions of a group must be adjacent.
func rankLags(positions iter.Seq[coordinator.Position], ends admin.Ends, limit int) (out admin.Lags) {
	cut := func() {
		slices.SortFunc(out.Groups, compareLags)
		out.LeftOut += max(0, len(out.Groups)-limit)
		out.Groups = out.Groups[:min(len(out.Groups), limit)]
	}
	group, first := "", 0     // the current group, and the index of its first sum
	index := map[string]int{} // of the last sum of each topic
	for p := range positions {
		if p.Group != group {
			if len(out.Groups) >= 2*limit {
				cut()
				clear(index)
			}
			group, first = p.Group, len(out.Groups)
		}
		at, ok := index[p.Topic]
		if !ok || at < first {
			at = len(out.Groups)
			index[p.Topic] = at
			if at == cap(out.Groups) { // The small steps of append would leave four times the list as garbage.
				out.Groups = slices.Grow(out.Groups, at+1)
			}
			out.Groups = append(out.Groups, GroupHealth{Name: p.Group, Topic: p.Topic, State: p.State,
				Members: p.Members, IdleSeconds: math.MaxInt64})
		}
		addPosition(&out.Groups[at], p, ends)
	}
	cut()
	for _, g := range out.Groups {
		slices.Sort(g.Stuck)
	}
	return out
}

func addPosition(g *GroupHealth, p coordinator.Position, ends admin.Ends) {
	led, known := ends[p.Topic][p.Partition]
	if !known {
		g.Lag = -1
	} else if g.Lag >= 0 {
		g.Lag += max(0, int64(led.End-p.Offset)-led.Trailing)
	}
	inUse := p.Members > 0 || p.IdleMS < abandonedAfter.Milliseconds()
	stuck := inUse && p.Offset < led.OldEnd && p.IdleMS >= stuckAfter.Milliseconds()
	idle := max(0, p.IdleMS/1000)
	if stuck && len(g.Stuck) == 0 {
		g.IdleSeconds = idle
	} else if stuck || len(g.Stuck) == 0 {
		g.IdleSeconds = min(g.IdleSeconds, idle)
	}
	if stuck {
		g.Stuck = append(g.Stuck, p.Partition)
	}
}

// compareLags puts stuck groups first, and then the groups with the largest lag.
func compareLags(x, y GroupHealth) int {
	if order := cmp.Or(min(len(y.Stuck), 1)-min(len(x.Stuck), 1), cmp.Compare(y.Lag, x.Lag)); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Topic, y.Topic))
}

// ends collects what the leaders have reported about their partitions.
func (f *facts) ends() admin.Ends {
	ends := admin.Ends{}
	for _, r := range f.answers {
		for _, local := range r.Topics {
			t, ok := f.image.TopicByID(local.ID)
			if !ok {
				continue
			}
			if ends[t.Name] == nil {
				ends[t.Name] = map[ids.Partition]admin.Led{}
			}
			for _, l := range local.Led {
				if l.End >= ends[t.Name][l.Partition].End { // A deposed leader may still report the partition.
					ends[t.Name][l.Partition] = l
				}
			}
		}
	}
	return ends
}

// eachPosition yields the positions that an older dyno reports in place of the lags.
func (a *answer) eachPosition(yield func(coordinator.Position) bool) {
	for _, p := range a.Positions {
		if !yield(coordinator.Position(p)) {
			return
		}
	}
}

// checkGroups merges the consumer groups of all coordinators.
func (a *assessment) checkGroups() {
	coordinators := map[string]ids.NodeID{}
	for _, id := range a.nodes {
		r := a.answers[id]
		lags := r.lags
		if len(r.Positions) > 0 {
			lags = rankLags(r.eachPosition, a.led, lagsMax)
		}
		a.GroupsLeftOut += r.GroupsLeftOut + lags.LeftOut
		a.Groups = slices.Grow(a.Groups, len(lags.Groups))
		for _, g := range lags.Groups {
			// Two nodes can report a group while its coordinator changes.
			g.Coordinator = cmp.Or(coordinators[g.Name], id)
			if g.Coordinator == id {
				coordinators[g.Name] = id
				a.Groups = append(a.Groups, g)
			}
		}
	}
	a.ownGroupsLeftOut = a.answers[a.self].lags.LeftOut
	slices.SortFunc(a.Groups, compareLags)
	for _, g := range a.Groups {
		if len(g.Stuck) == 0 {
			break
		}
		who := "The group has members, so its application is running but does not make progress."
		if g.Members == 0 {
			who = "The group has no members, so its application has probably stopped."
		}
		a.add(consumerStuck, "Group %s has not advanced for %s in %s of topic %s. Its lag in records is %s. %s",
			g.Name, formatSeconds(g.IdleSeconds), formatPartitions(g.Stuck), g.Topic, formatLag(g.Lag), who)
	}
}
