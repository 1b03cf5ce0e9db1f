package adminhttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
)

const (
	// reportTimeout is how long a node may take to report its state before it counts as down.
	reportTimeout = 2 * time.Second
	// lagsTimeout is how long a node that has reported may take to summarize its consumer groups.
	lagsTimeout = 4 * time.Second
	// healthMaxAge is how long all viewers and scrapes share one Health.
	healthMaxAge = 2 * time.Second
	// positionsMax limits the committed offsets in one report; see Report.GroupsLeftOut.
	positionsMax = 50_000
	// groupNameBytesMax limits the displayed length of a group's name, which a client may make 32 KiB long.
	groupNameBytesMax = 200
)

// Damage describes stored records that a replica cannot read.
type Damage = admin.Damage

func (c *Config) damage() []Damage {
	if c.Damage == nil {
		return nil
	}
	return c.Damage()
}

// Report adds the committed offsets to BriefReport, for a node with an older dyno, which does not ask for Lags.
func (s *Server) Report() admin.Report {
	r := s.BriefReport()
	if r.Groups > 0 {
		r.Positions, r.GroupsLeftOut = limitPositions(s.parts.Load().Groups.Positions(), positionsMax)
	}
	return r
}

// BriefReport returns this node's part of the cluster's health. It may be called at any time.
func (s *Server) BriefReport() admin.Report {
	r := admin.Report{
		Cluster: s.Dir.ClusterID, Node: s.Dir.Node, Disk: s.disk(), OldLogs: s.Dir.OldLogs(), Damage: s.damage(),
		Version: s.Version, Settings: s.sharedSettings(),
	}
	if chain := s.Certificates.Last()["admin_tls"].Chain; len(chain) > 0 && len(chain[0].DNSNames) > 0 {
		r.AdminName = strings.Replace(chain[0].DNSNames[0], "*", "node", 1)
	}
	if loss := s.Dir.Meta().Loss; loss != nil && r.OldLogs > 0 {
		r.LogLoss = loss.Cause
	}
	for _, c := range s.Problems.List() {
		r.Problems = append(r.Problems, admin.Problem{
			Kind: c.Name, Title: c.Title, Critical: c.Critical, Count: c.Count, Details: c.Details, Action: c.Action,
		})
	}
	if s.Meta.IsOpen() {
		r.Controller = s.Meta.Controller()
	}
	if err := s.Life.Ready(); errors.Is(err, lifecycle.ErrNotReady) {
		r.NotServing = s.Life.Progress()
	} else if err != nil {
		r.NotServing = err.Error()
	} else if n := s.parts.Load(); n != nil {
		for _, t := range s.meter.read(n) {
			r.Topics = append(r.Topics, t.TopicReport)
		}
		r.Groups, r.BatchBytesMax = n.Groups.Stats().Groups, s.Meta.Configs().BatchBytesMax
		r.DiskUse = n.diskUse()
		open := n.Transactions.OpenStates()
		r.OpenTransactions, r.Transactions = len(open), describeTransactions(open, n.Raft.Clock().Now)
	}
	return r
}

func (s *Server) disk() admin.Disk {
	n := s.parts.Load()
	return admin.Disk{FreeBytes: s.Dir.Free(), SizeBytes: s.Dir.Size(), Full: n != nil && n.Storage.WAL.Full()}
}

// limitPositions returns the positions of as many whole groups as the limit allows, and the number of other groups.
func limitPositions(all []coordinator.Position, limit int) (kept []admin.GroupOffset, leftOut int) {
	slices.SortFunc(all, func(a, b coordinator.Position) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Partition, b.Partition))
	})
	for first, end := 0, 0; first < len(all); first = end {
		for end < len(all) && all[end].Group == all[first].Group {
			end++
		}
		if len(kept)+end-first > limit {
			leftOut++
			continue
		}
		name := displayName(all[first].Group)
		for _, p := range all[first:end] {
			p.Group = name
			kept = append(kept, admin.GroupOffset(p))
		}
	}
	return kept, leftOut
}

// displayName makes a group's name or a transactional id safe for JSON, metric labels and terminals. Clients may choose
// any bytes. An unusual name is quoted as in Go instead of being cleaned, so that different names stay different.
func displayName(name string) string {
	unusual := func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }
	if name != "" && len(name)+len(`""`) <= groupNameBytesMax && !strings.ContainsFunc(name, unusual) {
		return name // without an allocation, because a scrape passes all groups
	}
	quoted := strconv.Quote(name)
	switch {
	case len(quoted) > groupNameBytesMax:
		return fmt.Sprintf("%.*s… (%08x)", groupNameBytesMax, quoted, crc32.ChecksumIEEE([]byte(name)))
	case name == "" || quoted[1:len(quoted)-1] != name:
		return quoted
	}
	return name
}

// PeersStarted tells the server that it may call the other nodes.
func (s *Server) PeersStarted() { s.peersStarted.Store(true) }

// Health returns the health of the cluster. It waits for the other nodes. The caller must not modify the result.
func (s *Server) Health() *Health {
	s.healthMu.Lock()
	if s.health == nil || time.Since(s.healthAt) >= healthMaxAge && !s.gathering.Load() {
		s.gathering.Store(true)
		s.healthAt = time.Now()
		s.health = sync.OnceValue(func() *Health {
			defer s.gathering.Store(false)
			return assess(s.gather())
		})
	}
	health := s.health
	s.healthMu.Unlock()
	return health()
}

// gather asks all nodes for their reports at the same time. It uses the peer port, because the admin address of another
// node is often a loopback address.
func (s *Server) gather() *facts {
	f := &facts{now: time.Now(), self: s.Dir.Node, image: s.Meta.Image(), answers: map[ids.NodeID]*answer{}}
	if s.Meta.IsOpen() {
		f.configs = new(s.Meta.Configs())
	}
	for _, m := range s.Meta.Members() {
		f.answers[m.Node] = &answer{err: errNotAsked}
	}
	f.answers[f.self] = &answer{Report: s.BriefReport()}
	if s.peersStarted.Load() {
		s.gatherReports(f)
	}
	s.gatherLags(f)
	return f
}

func (s *Server) gatherLags(f *facts) {
	ctx, cancel := context.WithTimeout(context.Background(), lagsTimeout)
	defer cancel()
	ends := f.ends()
	var calls sync.WaitGroup
	for node, a := range f.answers {
		if a.Groups == 0 {
			continue
		}
		calls.Go(func() {
			if node == f.self {
				a.lags = s.Lags(ends)
			} else if lags, err := s.Peers.Client.Lags(ctx, node, ends); err == nil {
				a.lags = lags
			} else {
				a.lags.LeftOut = a.Groups
			}
		})
	}
	calls.Wait()
}

func (s *Server) gatherReports(f *facts) {
	f.gossip = s.Peers.Gossip.Members()
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for node, a := range f.answers {
		if node != f.self {
			calls.Go(func() {
				a.Report, a.err = s.Peers.Client.BriefReport(ctx, node)
				if a.err == nil && (a.Node != node || a.Cluster != s.Dir.ClusterID) {
					*a = answer{err: admin.ErrUnreachable} // another node has taken the address
				}
			})
		}
	}
	calls.Wait()
}
