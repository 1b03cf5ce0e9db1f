package multiraft

import (
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/internal/iosched"
	"dyno/wal"
)

// committingLog tells a scheduler about each append, as the WAL does.
type committingLog struct {
	Log
	scheduler *iosched.Scheduler
}

func (l committingLog) Submit(a *wal.Append) error {
	l.scheduler.Begin(iosched.Commit, 0, 0).End()
	return l.Log.Submit(a)
}

// A backlog from the disk or from memory waits for the follower's scheduler, but only beside current records.
func TestBacklogPays(t *testing.T) {
	const rate, lacks = 2e6, 400 * paceEntry
	for name, tc := range map[string]struct {
		tail    int64
		current bool
		loss    float64
	}{
		"disk": {64 << 10, true, 0}, "memory": {64 << 20, true, 0}, "alone": {64 << 10, false, 0},
		"lossy disk": {64 << 10, true, 0.05}, "lossy memory": {64 << 20, true, 0.05},
	} {
		t.Run(name, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, 23)
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 23, paceGroups)
				defer c.close()
				c.change = func(cfg *Config) {
					cfg.Scheduler = iosched.New(iosched.Limits{BytesPerSecond: rate})
					cfg.Scheduler.Start()
					cfg.Log, cfg.Workers, cfg.TailBytes = committingLog{cfg.Log, cfg.Scheduler}, 1, tc.tail
					cfg.MailboxBytesMax, cfg.SendBytesMax, cfg.Replica.MessageBytesMax = 2<<20, 1<<20, 64<<10
				}
				late := c.nodes[2]
				c.crash(c.nodes[0])
				c.crash(c.nodes[1])
				c.kill(late)
				write := func(g int, data string) {
					for propose(t, c.leader(g, c.nodes[:2]...), data, replica.WaitCommit).Err() != nil {
						pause(10 * time.Millisecond)
					}
				}
				for range lacks / paceEntry {
					write(2, strings.Repeat("x", paceEntry))
				}
				pause(2 * backlogBegins)
				c.net.SetLinks(transport.Link{DelayMin: time.Millisecond, DelayMax: time.Millisecond, Loss: tc.loss})
				start := time.Now()
				if c.start(late); tc.current { // an instant log would have the backlog before the first current record
					late.m.currentUntil.Store(int64(time.Second))
				}
				for ; c.behind(late); pause(50 * time.Millisecond) {
					if time.Since(start) > time.Minute {
						t.Fatal("the follower does not catch up")
					}
					if tc.current && time.Since(start) < 10*time.Second {
						write(3, "current")
					}
				}
				paid, s := late.m.cfg.Scheduler.Stats().Classes[iosched.CatchUp].Bytes, late.m.Stats()
				took := time.Since(start).Seconds()
				t.Logf("paid for %d of %d bytes in %.2f s; %d appends were unpaced", paid, lacks, took, s.Unpaced)
				switch {
				case tc.loss > 0:
				case !tc.current && (paid > 0 || took > 1):
					t.Error("a backlog waited although the node had nothing else to do")
				case !tc.current:
				case paid < lacks*0.9 || paid > lacks*1.1 || took > 1.5*lacks/rate || s.Unpaced+s.Lost > 0:
					t.Error("want a backlog that pays once, at the disk's rate and within the limit of its queue")
				}
			})
		})
	}
}

// A snapshot leaves the link in its old state, so only a follower that lacks committed entries has a backlog.
func TestOnlyAFollowerThatIsBehindHasABacklog(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 23)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 23, paceGroups)
		defer c.close()
		g := c.leader(2, c.nodes[:]...)
		for _, behind := range []bool{false, true} {
			if behind {
				follower := c.nodes[slices.IndexFunc(c.nodes[:], func(n *node) bool { return n.manager() != g.m })]
				c.kill(follower)
				defer c.start(follower)
			}
			for range 2 {
				if err := propose(t, g, "record", replica.WaitCommit).Err(); err != nil {
					t.Fatal(err)
				}
				pause(100 * time.Millisecond)
			}
			var followers []ids.ReplicaID
			_ = g.ask(func() error {
				for _, l := range g.links {
					l.lagging, l.next = true, g.rep.Commit()
					followers = append(followers, ids.ReplicaID(l.to))
				}
				return nil
			})
			if has := slices.ContainsFunc(followers, g.HasBacklog); has != behind || len(followers) == 0 {
				t.Errorf("behind %t: one of the followers %v has a backlog: %t", behind, followers, has)
			}
		}
	})
}

// A resent append that starts earlier fills a gap, so it keeps its entries. Only a repeated probe loses them.
func TestResentAppendThatStartsEarlierKeepsItsEntries(t *testing.T) {
	m := &Manager{cfg: Config{Scheduler: iosched.New(iosched.Limits{}), Transport: struct{ transport.Transport }{}}}
	m.currentUntil.Store(int64(time.Second)) // backlogs wait for the disk
	w, g := &worker{m: m}, &Group{log: &groupLog{last: 10}}
	for i, tc := range []struct{ after, last, kept uint64 }{
		{10, 12, 2},
		{15, 20, 5}, // the entries 13 to 15 were lost
		{12, 20, 8}, // the leader goes back
		{12, 20, 0}, // and repeats its probe
	} {
		sent := raftpb.Message{Type: raftpb.MsgApp, Term: 1, LogTerm: 1, Index: tc.after, Commit: 20, Reject: true}
		for index := tc.after + 1; index <= tc.last; index++ {
			sent.Entries = append(sent.Entries, raftpb.Entry{Term: 1, Index: index, Data: []byte("x")})
		}
		if !w.queueBacklog(g, &sent) {
			t.Fatalf("append %d was not queued", i)
		}
		if got := &w.backlog.messages[i].m; uint64(len(got.Entries)) != tc.kept || got.Index != tc.last-tc.kept {
			t.Errorf("append %d has %d entries after entry %d, want %d after entry %d",
				i, len(got.Entries), got.Index, tc.kept, tc.last-tc.kept)
		}
	}
}
