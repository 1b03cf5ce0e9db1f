package backend

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/internal/access"
	"dyno/internal/problem"
	"dyno/internal/sleep"
)

// Access connects the node's access.Guard to the metadata, and implements kafka.AccessBackend. It also stores what the
// node itself contributes: its listeners, and the first user from dyno format.
type Access struct {
	dir  *datadir.Dir
	meta *metastore.Store
	// first holds the user from dyno format, until the metadata has a user.
	first atomic.Pointer[access.Policy]
}

var _ kafka.AccessBackend = (*Backend)(nil)

// NewAccess returns an Access. It does no I/O.
func NewAccess(dir *datadir.Dir, meta *metastore.Store) *Access { return &Access{dir: dir, meta: meta} }

// Policy returns the current users, ACLs and quotas. A new cluster can store a user only once all of its nodes have
// started and its level is raised. Until then, the user from dyno format can already log in.
func (a *Access) Policy() *access.Policy {
	first := a.first.Load() // before the image, because storeFirst clears it after the image has changed
	p := a.meta.Image().Policy()
	if first != nil && !p.HadUsers() && p.ACLs.Len()+p.Quotas.Len() == 0 {
		return first
	}
	return p
}

const (
	publishRetry   = 100 * time.Millisecond
	publishTimeout = 5 * time.Second
)

// Publish stores the node's listeners (see metadata.Broker.Listeners) and its first user in the metadata, which must be
// current. If that is not possible yet, it returns a loop that retries. Otherwise the loop is nil.
func (a *Access) Publish(listeners string, log *slog.Logger) (*lifecycle.Loop, error) {
	users, err := a.dir.FirstUsers()
	if err != nil {
		return nil, err
	}
	if len(users) > 0 {
		change := access.Change{SetCredentials: users, Decoy: []byte(rand.Text())}
		first, _ := new(access.Policy).Apply(&change) // The file is far below the limit.
		a.first.Store(first)
	}
	publish := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, publishTimeout)
		defer cancel()
		err := cmp.Or(a.storeListeners(ctx, listeners), a.storeFirst(ctx))
		problem.Attempt(log, problem.TaskFailing, "publish the listeners and the first user", err)
		return err
	}
	if err = publish(context.Background()); err == nil {
		return nil, nil
	}
	log.Info("will store the node's listeners and first user in the metadata later", "reason", err)
	return lifecycle.Go(func(ctx context.Context) {
		for sleep.For(ctx, publishRetry) && publish(ctx) != nil {
		}
	}), nil
}

// commit commits a record of level metadata.LevelAccess. It checks the level locally, because the controller may run an
// older dyno, which cannot read the record.
func (a *Access) commit(ctx context.Context, r metadata.Record) error {
	err := a.meta.Image().Allows(r)
	if err == nil {
		_, err = a.meta.Change(ctx, r)
	}
	return err
}

func (a *Access) storeListeners(ctx context.Context, listeners string) error {
	if self, ok := a.meta.Image().Broker(a.dir.Node); ok && self.Listeners == listeners {
		return nil
	}
	return a.commit(ctx, &metadata.SetListeners{Node: a.dir.Node, Listeners: listeners})
}

func (a *Access) storeFirst(ctx context.Context) error {
	first := a.first.Load()
	if first == nil {
		return nil
	}
	if !a.meta.Image().Policy().HadUsers() {
		change := access.Change{SetCredentials: first.Stored().Credentials, Decoy: first.Decoy, First: true}
		if err := a.commit(ctx, &metadata.ChangeAccess{Change: change}); err != nil {
			return err
		}
	}
	if err := a.dir.RemoveFirstUsers(); err != nil {
		return err
	}
	a.first.Store(nil)
	return nil
}

// aclBytesPerRecord keeps a metadata record below metadata.RecordBytesMax, and within a small WAL segment.
const aclBytesPerRecord = 32 << 10

// ChangeAccess implements kafka.AccessBackend. A change of many ACLs takes several records. ACLs that deny are added
// first and removed last, so no intermediate state allows more than the states before and after the change.
func (a *Access) ChangeAccess(ctx context.Context, c access.Change) error {
	// Store the user from dyno format before any other user, because only a cluster without users accepts that user.
	if err := a.storeFirst(ctx); err != nil {
		return kafkaError(err)
	}
	if len(c.SetCredentials) > 0 {
		c.Decoy = []byte(rand.Text())
	}
	for _, part := range splitChange(c) {
		if err := a.commit(ctx, &metadata.ChangeAccess{Change: part}); err != nil {
			return kafkaError(err)
		}
	}
	return nil
}

// splitChange returns the parts of a change that fit into one record each, in the order in which they must be
// committed. The first part holds everything that is not an ACL.
func splitChange(c access.Change) (parts []access.Change) {
	denyFirst := func(a, b access.ACL) int { return cmp.Compare(a.Permission, b.Permission) }
	add := slices.SortedStableFunc(slices.Values(c.AddACLs), denyFirst)
	remove := slices.SortedStableFunc(slices.Values(c.RemoveACLs), denyFirst)
	slices.Reverse(remove)
	for {
		c.AddACLs, add = access.SplitACLs(add, aclBytesPerRecord)
		c.RemoveACLs, remove = access.SplitACLs(remove, aclBytesPerRecord)
		parts = append(parts, c)
		if len(add)+len(remove) == 0 {
			return parts
		}
		c = access.Change{}
	}
}

// CatchUp implements kafka.AccessBackend.
func (a *Access) CatchUp(ctx context.Context) error {
	if err := a.meta.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w: cannot confirm that this node's metadata is current: %v", context.DeadlineExceeded, err)
	}
	return nil
}

// TopicName implements kafka.AccessBackend.
func (a *Access) TopicName(id ids.TopicID) (string, bool) {
	if t, ok := a.meta.Image().TopicByID(id); ok {
		return t.Name, true
	}
	return "", false
}
