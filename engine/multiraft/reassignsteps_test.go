package multiraft

import (
	"fmt"
	"slices"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// TestMoveNext checks the next step for each membership, and that a move waits for members that are behind or
// unresponsive.
func TestMoveNext(t *testing.T) {
	type list = []ids.ReplicaID
	all := func(match ids.LogIndex, silent int) (p []replica.Progress) {
		for id := range ids.ReplicaID(9) {
			p = append(p, replica.Progress{ID: id + 1, Match: 100})
		}
		p[3].Match, p[3].Silent = match, silent // replica 4
		return p
	}
	for _, c := range []struct {
		name  string
		self  ids.ReplicaID
		have  replica.Members
		want  list
		know  []replica.Progress
		steps string
	}{
		{"joins", 1, replica.Members{Voters: list{1, 2, 3}}, list{1, 2, 4}, all(0, 0), "learn [4]"},
		{"is sent the log", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}}, list{1, 2, 4}, all(89, 0),
			""},
		{"is silent", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}}, list{1, 2, 4}, all(100, 6), ""},
		{"is unknown", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}}, list{1, 2, 4}, nil, ""},
		{"caught up", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}}, list{1, 2, 4}, all(90, 5),
			"vote [4] remove [3]"},
		{"caught up, who stays does not answer", 1, replica.Members{Voters: list{1, 4, 3}}, list{1, 4}, all(100, 6),
			""},
		{"nobody is left who votes", 1, replica.Members{Voters: list{1, 4}, Learners: list{5}}, list{1, 4}, all(100, 6),
			"remove [5]"},
		{"one of two", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4, 5}}, list{1, 4, 5}, all(0, 0), ""},
		{"joint", 1, replica.Members{Voters: list{1, 2, 4}, Outgoing: list{1, 2, 3}}, list{1, 2, 4}, all(100, 0),
			"barrier"},
		{"there", 1, replica.Members{Voters: list{1, 2, 4}}, list{1, 2, 4}, all(100, 0), "done"},
		{"is stuck before its own addition", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}, At: 96},
			list{1, 2, 4}, all(95, 0), ""},
		{"is stuck before its promotion", 1, replica.Members{Voters: list{1, 2, 4}, At: 96}, list{1, 2, 4}, all(95, 0),
			""},
		{"has stored its promotion", 1, replica.Members{Voters: list{1, 2, 4}, At: 96}, list{1, 2, 4}, all(96, 0),
			"done"},
		{"taken back", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}}, list{1, 2, 3}, all(100, 0),
			"remove [4]"},
		{"leader leaves", 3, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}}, list{1, 2, 4}, all(100, 0),
			"transfer 1"},
		{"leader leaves, and the first takes nothing new", 3, replica.Members{Voters: list{9, 2, 3}, Learners: list{4}},
			list{9, 2, 4}, all(100, 0), "transfer 2"},
		{"leader leaves, all are new", 3, replica.Members{Voters: list{3}, Learners: list{4}}, list{4}, all(100, 0),
			"vote [4]"},
		{"leader leaves, who stays lacks too much", 3, replica.Members{Voters: list{3, 4}}, list{4}, all(0, 0), ""},
	} {
		m := Move{Self: c.self, Have: &c.have, Want: c.want, Progress: c.know, Commit: 100, Lag: 10, Silence: 5,
			Barred: list{9}}
		if slices.Contains(c.want, 4) {
			m.Joining = list{4}
		}
		if got := stepText(m.Next()); got != c.steps {
			t.Errorf("%s: %q, want %q", c.name, got, c.steps)
		}
	}
}

// TestMoveObservers covers permanent learners, which receive the log but never vote.
func TestMoveObservers(t *testing.T) {
	type list = []ids.ReplicaID
	know := []replica.Progress{{ID: 1, Match: 100}, {ID: 2, Match: 100}, {ID: 3, Match: 100}, {ID: 4, Match: 100},
		{ID: 5}}
	for _, c := range []struct {
		name          string
		self          ids.ReplicaID
		have          replica.Members
		want, observe list
		steps         string
	}{
		{"joins", 1, replica.Members{Voters: list{1, 2, 3}}, list{1, 2, 3}, list{5}, "learn [5]"},
		{"stays what it is", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{5}}, list{1, 2, 3}, list{5},
			"done"},
		{"votes no more", 1, replica.Members{Voters: list{1, 2, 3, 4}}, list{1, 2, 3}, list{4}, "learn [4]"},
		{"votes in another's place", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4}}, list{1, 2, 4},
			list{3}, "learn [3] vote [4]"},
		{"leads, and is to vote no more", 4, replica.Members{Voters: list{1, 2, 3, 4}}, list{1, 2, 3}, list{4},
			"transfer 1"},
		{"the others lack too much", 1, replica.Members{Voters: list{1, 2, 5}}, list{1, 5}, list{2}, ""},
		{"goes", 1, replica.Members{Voters: list{1, 2, 3}, Learners: list{4, 5}}, list{1, 2, 3}, list{4}, "remove [5]"},
	} {
		m := Move{Self: c.self, Have: &c.have, Want: c.want, Observe: c.observe, Progress: know, Commit: 100, Lag: 10,
			Silence: 5}
		if got := stepText(m.Next()); got != c.steps {
			t.Errorf("%s: %q, want %q", c.name, got, c.steps)
		}
	}
}

func stepText(s Step) (out string) {
	add := func(text string) {
		if out != "" {
			out += " "
		}
		out += text
	}
	if c := s.Change; c != nil {
		for i, l := range [][]ids.ReplicaID{c.Learn, c.Vote, c.Remove} {
			if len(l) > 0 {
				add(fmt.Sprint([]string{"learn", "vote", "remove"}[i], " ", l))
			}
		}
	}
	if s.Transfer != 0 {
		add(fmt.Sprint("transfer ", s.Transfer))
	}
	if s.Barrier {
		add("barrier")
	}
	if s.Done {
		add("done")
	}
	return out
}
