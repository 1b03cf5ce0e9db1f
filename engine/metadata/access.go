package metadata

import (
	"fmt"
	"strings"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// ChangeAccess changes the cluster's users, ACLs and quotas atomically.
type ChangeAccess struct{ access.Change }

func (*ChangeAccess) kind() string { return "change_access" }
func (*ChangeAccess) level() int   { return LevelAccess }

func (r *ChangeAccess) check() error {
	if err := r.Change.Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidRecord, err)
	}
	if len(r.SetCredentials) > 0 && len(r.Decoy) == 0 {
		return fmt.Errorf("%w: a change that sets credentials has no decoy", ErrInvalidRecord)
	}
	return nil
}

func (r *ChangeAccess) apply(d *draft, _ int64) outcome {
	next, err := d.Policy().Apply(&r.Change)
	if err != nil {
		return refuse(ErrTooMany, "%v", err)
	}
	d.access = next
	d.emit(Change{Kind: AccessSet})
	return outcome{}
}

// noAccess is the policy of a cluster that has no users, ACLs or quotas.
var noAccess access.Policy

// Access is like Policy, but lists the entries in slices. The first call after a change copies all entries.
func (m *Image) Access() *access.Listing { return m.Policy().Listing() }

// Policy returns the cluster's users, ACLs and quotas.
func (m *Image) Policy() *access.Policy {
	if m.access == nil {
		return &noAccess
	}
	return m.access
}

// ListenersMax limits the listeners of one node.
const ListenersMax = 16

// SetListeners publishes the advertised addresses of a node's named listeners; see Broker.Listeners.
type SetListeners struct {
	Node      ids.NodeID `json:"node"`
	Listeners string     `json:"listeners"`
}

func (*SetListeners) kind() string { return "set_listeners" }
func (*SetListeners) level() int   { return LevelAccess }

func (r *SetListeners) check() error {
	list := strings.FieldsFunc(r.Listeners, func(c rune) bool { return c == ',' })
	if len(list) > ListenersMax {
		return fmt.Errorf("%w: %d listeners, want at most %d", ErrInvalidRecord, len(list), ListenersMax)
	}
	for _, listener := range list {
		_, addr, _ := strings.Cut(listener, "://")
		if err := checkAddr("listener", addr); err != nil {
			return err
		}
	}
	return nil
}

func (r *SetListeners) apply(d *draft, _ int64) outcome {
	old := d.brokers[r.Node]
	if old == nil {
		return refuse(ErrUnknownBroker, "node %d", r.Node)
	}
	b := *old
	b.Listeners = r.Listeners
	d.putBroker(&b)
	return outcome{}
}
