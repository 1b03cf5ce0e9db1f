package backend

import (
	"context"
	"slices"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/txn"
	"dyno/engine/metadata"
	"dyno/internal/sleep"
)

// transactionSites implements txn.Sites for one partition of txn.Topic. It only watches the progress of the followers,
// so a transaction that waits for a site delays no other record of the internal topics.
type transactionSites struct {
	t   *Transactions
	log *hosting.Replica
}

// AwaitState implements txn.Sites.
func (s transactionSites) AwaitState(ctx context.Context, topics []txn.Partitions) bool {
	sites, known := s.t.requiredSites(ctx, topics)
	return known && (sites <= 1 || s.t.awaitSites(ctx, s.log, s.log.Group.Status().Last, sites))
}

// AwaitOffsets implements txn.Sites.
func (s transactionSites) AwaitOffsets(ctx context.Context, topics []txn.Partitions) bool {
	for _, offsets := range topics {
		if offsets.Topic != coordinator.Topic {
			continue
		}
		sites, known := s.t.requiredSites(ctx, topics)
		if !known || sites <= 1 {
			return known
		}
		topic, exists := s.t.backend.Meta.Image().TopicByID(offsets.ID)
		for i := 0; exists && i < len(offsets.Numbers); i++ {
			leader, _ := s.t.backend.electedLeader(topic, int(offsets.Numbers[i]))
			req := &sitesRequest{Topic: offsets.ID, Partition: offsets.Numbers[i], Sites: sites}
			if s.t.send(ctx, leader, transactRequest{Sites: req}).Code != txn.OK {
				return false
			}
		}
	}
	return true
}

// requiredSites returns the highest min.insync.sites among the users' topics in a transaction.
func (t *Transactions) requiredSites(ctx context.Context, topics []txn.Partitions) (sites int, known bool) {
	if t.backend.Meta.Image().Level() < metadata.LevelBudgets { // An older dyno ignores a sitesRequest.
		return 1, true
	}
	for _, want := range topics {
		topic, err := t.findTopic(ctx, want)
		if err != nil {
			return 0, false
		}
		if topic != nil && !hosting.IsInternal(topic.Name) {
			sites = max(sites, metastore.MinSites(t.backend.Meta.Configs(), topic))
		}
	}
	return sites, true
}

// sitesRequest asks the leader of a partition to answer when a number of sites store the records committed so far.
type sitesRequest struct {
	Topic     ids.TopicID   `json:"topic"`
	Partition ids.Partition `json:"partition"`
	Sites     int           `json:"sites"`
}

func (t *Transactions) serveSites(ctx context.Context, req *sitesRequest) txn.Code {
	if h := t.backend.Replicas.Directory.ByID(req.Topic, req.Partition); h != nil {
		if index, err := h.Group.ReadIndex(ctx); err == nil && t.awaitSites(ctx, h, index, req.Sites) {
			return txn.OK
		}
	}
	return txn.NotAvailable
}

// awaitSites waits until voters at the given number of sites, or at all sites of the partition, store a log entry. It
// returns false if this node does not lead the partition, and after sendTimeout.
func (t *Transactions) awaitSites(ctx context.Context, h *hosting.Replica, index ids.LogIndex, sites int) bool {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	for start := time.Now(); ; {
		lead, err := h.Group.Lead(ctx)
		if err != nil || len(lead.Members) == 0 {
			return false
		}
		img := t.backend.Meta.Image()
		nodes := h.Nodes()
		voters := h.Group.Members().Voters
		spanned, reached := map[string]bool{}, map[string]bool{}
		for _, node := range nodes {
			spanned[metastore.SiteOf(img, node)] = true
		}
		for _, m := range lead.Members {
			if node, ok := nodes[m.ID]; ok && m.Match >= index && slices.Contains(voters, m.ID) {
				reached[metastore.SiteOf(img, node)] = true
			}
		}
		if len(reached) >= min(sites, len(spanned)) {
			return true
		}
		// The pause grows with the wait, so the polling adds at most a quarter to the round trip between the sites.
		if !sleep.For(ctx, max(time.Millisecond, time.Since(start)/4)) {
			return false
		}
	}
}
