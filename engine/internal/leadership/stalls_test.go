package leadership

import (
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// stalledGroup is a group that node 1 leads, and whose last entry is not committed. Replica n is on node n.
type stalledGroup struct {
	Stalls
	view        groupView
	status      multiraft.Status
	nodes       [6]health.State
	isolated    bool // the followers do not reach each other
	now, lateAt time.Time
}

func (g *stalledGroup) Replica() ids.ReplicaID             { return 1 }
func (g *stalledGroup) NodeOf(r ids.ReplicaID) ids.NodeID  { return ids.NodeID(r) }
func (g *stalledGroup) Status() multiraft.Status           { return g.status }
func (g *stalledGroup) Of(n ids.NodeID) health.State       { return g.nodes[n] }
func (g *stalledGroup) Connected(from, to ids.NodeID) bool { return from == to || !g.isolated }
func (g *stalledGroup) NoteLateCommit()                    { g.lateAt = g.now }
func (g *stalledGroup) Overloaded() bool                   { return g.now.Sub(g.lateAt) < time.Minute }

func newStalledGroup() *stalledGroup {
	g := &stalledGroup{status: multiraft.Status{Applied: 5, Last: 6}, now: time.Unix(0, 0)}
	g.health, g.waits = g, map[ids.GroupID]wait{}
	g.view.Members = []replica.Progress{{ID: 1}, {ID: 2}, {ID: 3}}
	for n := range g.nodes {
		g.nodes[n] = health.State{Node: ids.NodeID(n), Reached: true}
	}
	return g
}

func (g *stalledGroup) commit() {
	g.status.Applied++
	g.status.Last++
}

func (g *stalledGroup) loseLarge() { g.nodes[2].LosesLarge, g.nodes[3].LosesLarge = true, true }

// needLaggingFollowers gives the group five voters, of which one is down, and two are far behind.
func (g *stalledGroup) needLaggingFollowers() {
	g.view.Commit = 2 * CaughtUpLag
	g.view.Members = []replica.Progress{
		{ID: 1}, {ID: 2, Match: g.view.Commit}, {ID: 3, Silent: 100}, {ID: 4, Match: 1}, {ID: 5, Match: 1},
	}
}

func TestWhenALeaderGivesUp(t *testing.T) {
	const never = 100
	for name, c := range map[string]struct {
		change func(g *stalledGroup, second int)
		want   int // the second in which the leader gives up
	}{
		"an unknown cause":         {func(*stalledGroup, int) {}, 5},
		"a new term of a long log": {func(g *stalledGroup, _ int) { g.view.Commit = 2 * CaughtUpLag }, 5},
		"both links lose records":  {func(g *stalledGroup, _ int) { g.loseLarge() }, 5},
		"a needed catch-up":        {func(g *stalledGroup, _ int) { g.needLaggingFollowers() }, never},
		"one catch-up of two":      {func(g *stalledGroup, _ int) { g.nodes[2].CatchingUp = true }, 5},
		"overload":                 {func(g *stalledGroup, _ int) { g.NoteLateCommit() }, never},
		"nothing to commit":        {func(g *stalledGroup, _ int) { g.status.Last = g.status.Applied }, never},
		"commits that are late":    {func(g *stalledGroup, _ int) { g.commit() }, never},
		"new terms":                {func(g *stalledGroup, _ int) { g.view.Term++ }, never},
		"a full follower":          {func(g *stalledGroup, _ int) { g.nodes[2].DiskFull = true }, never},
		"a follower that refuses":  {func(g *stalledGroup, _ int) { g.nodes[2].RefusesEntries = true }, never},
		"another node refuses":     {func(g *stalledGroup, _ int) { g.nodes[4].RefusesEntries = true }, 5},
		"a follower that withdrew": {func(g *stalledGroup, _ int) { g.nodes[2].Withdrawn = true }, never},
		"a silent follower":        {func(g *stalledGroup, _ int) { g.view.Members[1].Silent = 16 }, never},
		"two voters":               {func(g *stalledGroup, _ int) { g.view.Members[1].Learner = true }, never},
		"unconnected followers":    {func(g *stalledGroup, _ int) { g.isolated = true }, never},
		"a follower that returns":  {func(g *stalledGroup, s int) { g.nodes[2].Reached = s >= 20 }, 24},
		"pauses of the process":    {func(g *stalledGroup, _ int) { g.now = g.now.Add(time.Hour) }, 2},
		"lost records in overload": {func(g *stalledGroup, _ int) { g.loseLarge(); g.NoteLateCommit() }, 5},
		"a catch-up that a refusing follower makes necessary": {func(g *stalledGroup, _ int) {
			g.needLaggingFollowers()
			g.view.Members[2].Silent, g.nodes[3].RefusesEntries = 0, true
		}, never},
		"metadata, which no follower refuses": {func(g *stalledGroup, _ int) {
			g.view.group, g.nodes[2].RefusesEntries = ids.MetadataGroup, true
		}, 5},
		"a follower that misses one round": {func(g *stalledGroup, s int) { g.nodes[2].Reached = s != 3 }, 6},
		"a follower that misses two rounds": {func(g *stalledGroup, s int) {
			g.nodes[2].Reached = s != 3 && s != 4
		}, 9},
		"a bridge in overload": {func(g *stalledGroup, _ int) {
			g.loseLarge()
			g.nodes[2].Via = 4
			g.NoteLateCommit()
		}, never},
		"a queue that only two replicas have shown": {func(g *stalledGroup, s int) {
			g.view.Members[1].Learner = s <= 4
			if s == 4 {
				g.commit()
			}
		}, 64},
		"a queue of 3 s": {func(g *stalledGroup, s int) {
			if s == 4 {
				g.commit()
			}
		}, 64},
	} {
		g, second := newStalledGroup(), 0
		for ; second < never; second++ {
			c.change(g, second)
			if _, tooLong := g.observe(g, &g.view, g.now); tooLong {
				break
			}
			g.forgetUnseen(g.now)
			g.now = g.now.Add(time.Second)
		}
		if second != c.want {
			t.Errorf("%s: the leader gives up after %d s, want %d s", name, second, c.want)
		}
	}
}

// A worker that does not answer is judged by the same rule as a group that does not commit.
func TestWhenALeaderWithAHungWorkerGivesUp(t *testing.T) {
	const never = 100
	for name, c := range map[string]struct {
		change func(g *stalledGroup)
		want   int // the number of missed rounds
	}{
		"healthy followers":     {func(*stalledGroup) {}, 2},
		"a full follower":       {func(g *stalledGroup) { g.nodes[2].DiskFull = true }, never},
		"a refusing follower":   {func(g *stalledGroup) { g.nodes[2].RefusesEntries = true }, 2},
		"unconnected followers": {func(g *stalledGroup) { g.isolated = true }, never},
		"overload":              {(*stalledGroup).NoteLateCommit, 2},
	} {
		g, missed := newStalledGroup(), 1
		c.change(g)
		for missed < never && !g.observeMissedRound([]ids.NodeID{2, 3}) {
			missed++
		}
		if missed != c.want {
			t.Errorf("%s: the leader gives up after %d rounds, want %d", name, missed, c.want)
		}
	}
}
