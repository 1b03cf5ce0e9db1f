package engine

import (
	"context"
	"encoding/json"
	"sync/atomic"

	"dyno/engine/admin"
	"dyno/engine/internal/adminhttp"
	"dyno/engine/internal/backend"
	"dyno/engine/internal/controller"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/membership"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/reconcile"
	"dyno/engine/internal/repair"
)

// peerService implements admin.Node. It dispatches each RPC from another node to the component that handles the RPC.
type peerService struct {
	meta         *metastore.Store
	replicas     *hosting.Manager
	members      *membership.Manager
	rebalancer   *controller.Rebalancer
	elector      *leadership.Elector
	repairer     *repair.Repairer
	pages        *adminhttp.Server
	transactions *atomic.Pointer[backend.Transactions]
	client       *admin.Client
}

// RelayClient lets package admin pass calls on to other nodes.
func (s peerService) RelayClient() *admin.Client { return s.client }

func (s peerService) Report(context.Context) (admin.Report, error) { return s.pages.Report(), nil }

// BriefReport implements admin.LagReporter.
func (s peerService) BriefReport(context.Context) (admin.Report, error) {
	return s.pages.BriefReport(), nil
}

// Lags implements admin.LagReporter.
func (s peerService) Lags(_ context.Context, ends admin.Ends) (admin.Lags, error) {
	return s.pages.Lags(ends), nil
}

func (s peerService) Hello(ctx context.Context, r admin.Hello) (admin.Welcome, error) {
	return s.members.ServeHello(ctx, r)
}

func (s peerService) Rejoin(ctx context.Context, r admin.Rejoin) (admin.Rejoined, error) {
	return s.members.ServeRejoin(ctx, r)
}

func (s peerService) Lose(ctx context.Context, r admin.Lost) (admin.Loss, error) {
	return s.members.ServeForceRecover(ctx, r)
}

func (s peerService) Change(ctx context.Context, r admin.Change) (admin.Changed, error) {
	return s.meta.ServeChange(ctx, r)
}

func (s peerService) Elect(ctx context.Context, r admin.Elect) error {
	return s.elector.ServeElect(ctx, r)
}

func (s peerService) Rebalance(ctx context.Context, r admin.Rebalance) (admin.Plan, error) {
	return s.rebalancer.ServeRebalance(ctx, r)
}

func (s peerService) Sizes(context.Context) (admin.Sizes, error) {
	return s.rebalancer.LocalSizes(), nil
}

func (s peerService) Outline(ctx context.Context, r admin.Outline) (admin.Outlined, error) {
	return reconcile.ServeOutline(ctx, s.meta.Node, s.replicas, r)
}

// Transact implements admin.Transactor.
func (s peerService) Transact(ctx context.Context, r json.RawMessage) (any, error) {
	if t := s.transactions.Load(); t != nil {
		return t.Transact(ctx, r)
	}
	return nil, s.meta.StartingError()
}

// Copy implements admin.Copier.
func (s peerService) Copy(ctx context.Context, r admin.Copy) (admin.Copied, error) {
	return s.repairer.Copy(ctx, r)
}
