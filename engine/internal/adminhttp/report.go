package adminhttp

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/diagnosis"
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
		Version: s.Version, Settings: s.sharedSettings(), Fallbacks: s.Fallbacks.List(),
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
		r.Controller, r.Outdated = s.Meta.Controller(), s.View.Outdated() != nil
	}
	if err := s.Life.Ready(); errors.Is(err, lifecycle.ErrNotReady) {
		r.NotServing = s.Life.Progress()
	} else if err != nil {
		r.NotServing = err.Error()
	} else if n := s.parts.Load(); n != nil {
		if err := s.Ready(); err != nil {
			r.NotReady = strings.TrimPrefix(err.Error(), lifecycle.ErrNotReady.Error()+": ")
		}
		for _, t := range s.meter.read(n) {
			r.Topics = append(r.Topics, t.TopicReport)
		}
		r.Groups, r.BatchBytesMax = n.Groups.Stats().Groups, s.Meta.Configs().BatchBytesMax
		r.DiskUse, r.Usage = n.diskUse(), n.Usage()
		open := n.Transactions.OpenStates()
		r.OpenTransactions, r.Transactions = len(open), diagnosis.DescribeTransactions(open, n.Raft.Clock().Now)
	}
	return r
}

func (s *Server) disk() admin.Disk {
	n, inodes := s.parts.Load(), s.Dir.ScarceInodes()
	return admin.Disk{
		FreeBytes: s.Dir.Free(), SizeBytes: s.Dir.Size(), Full: n != nil && n.Storage.WAL.Full(),
		FreeInodes: inodes.Free, Inodes: inodes.Total,
	}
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
		name := diagnosis.DisplayName(all[first].Group)
		for _, p := range all[first:end] {
			p.Group = name
			kept = append(kept, admin.GroupOffset(p))
		}
	}
	return kept, leftOut
}

// Lags describes the consumer groups that this node coordinates.
func (s *Server) Lags(ends admin.Ends) admin.Lags {
	if n := s.parts.Load(); n != nil {
		return diagnosis.RankLags(n.Groups.EachPosition, ends)
	}
	return admin.Lags{}
}

// PeersStarted tells the server that it may call the other nodes.
func (s *Server) PeersStarted() { s.peersStarted.Store(true) }

// Health returns the health of the cluster. It waits for the other nodes. The caller must not modify the result.
func (s *Server) Health() *diagnosis.Health {
	ready := s.Ready() == nil
	s.healthMu.Lock()
	expired := time.Since(s.healthAt) >= healthMaxAge || ready != s.healthReady
	if s.health == nil || expired && !s.gathering.Load() {
		s.gathering.Store(true)
		s.healthAt, s.healthReady = time.Now(), ready
		s.health = sync.OnceValue(func() *diagnosis.Health {
			defer s.gathering.Store(false)
			return diagnosis.Assess(s.gather())
		})
	}
	health := s.health
	s.healthMu.Unlock()
	return health()
}

// gather asks all nodes for their reports at the same time. It uses the peer port, because the admin address of another
// node is often a loopback address.
func (s *Server) gather() *diagnosis.Input {
	f := &diagnosis.Input{Now: time.Now(), Self: s.Dir.Node, Image: s.Meta.Image(),
		Answers: map[ids.NodeID]*diagnosis.Answer{}}
	if s.Meta.IsOpen() {
		f.Configs = new(s.Meta.Configs())
	}
	for _, m := range s.Meta.Members() {
		f.Answers[m.Node] = &diagnosis.Answer{Err: diagnosis.ErrNotAsked}
	}
	f.Answers[f.Self] = &diagnosis.Answer{Report: s.BriefReport()}
	if s.peersStarted.Load() {
		s.gatherReports(f)
	}
	s.gatherLags(f)
	return f
}

func (s *Server) gatherLags(f *diagnosis.Input) {
	ctx, cancel := context.WithTimeout(context.Background(), lagsTimeout)
	defer cancel()
	ends := f.Ends()
	var calls sync.WaitGroup
	for node, a := range f.Answers {
		if a.Groups == 0 {
			continue
		}
		calls.Go(func() {
			if node == f.Self {
				a.Lags = s.Lags(ends)
			} else if lags, err := s.Peers.Client.Lags(ctx, node, ends); err == nil {
				a.Lags = lags
			} else {
				a.Lags.LeftOut = a.Groups
			}
		})
	}
	calls.Wait()
}

func (s *Server) gatherReports(f *diagnosis.Input) {
	f.Gossip = s.Peers.Gossip.Members()
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for node, a := range f.Answers {
		if node != f.Self {
			calls.Go(func() {
				a.Report, a.Err = s.Peers.Client.BriefReport(ctx, node)
				if a.Err == nil && (a.Node != node || a.Cluster != s.Dir.ClusterID) {
					*a = diagnosis.Answer{Err: admin.ErrUnreachable} // another node has taken the address
				}
			})
		}
	}
	calls.Wait()
}
