package multiraft

import (
	"time"

	"dyno/engine/ids"
	"dyno/internal/diskreserve"
)

// checkDisk notes whether the disk is full, and how much reserved space is left. It runs at the start of each drain.
func (w *worker) checkDisk() {
	w.out.Full = w.m.cfg.Log.Full()
	if w.out.Full != w.m.full.Load() {
		w.m.full.Store(w.out.Full)
	}
	if w.out.Full {
		w.reserves.NoteFull(w.m.cfg.SpareBytes(), w.m.cfg.HeldBytes(), time.Now())
	} else {
		w.reserves.NoteRoom()
	}
}

// reserveUser classifies the group for a full disk. Only the worker may call it.
func (g *Group) reserveUser() diskreserve.User {
	switch {
	case g.spec.Group == ids.MetadataGroup:
		return diskreserve.Metadata
	case g.spec.Essential:
		return diskreserve.Essential
	case g.spec.FreesSpace != nil && g.spec.FreesSpace():
		return diskreserve.Compacting
	}
	return diskreserve.Ordinary
}
