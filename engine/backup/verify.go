package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Selection says which backups Verify checks.
type Selection struct {
	Backup   string         // name of the backup; empty selects the newest
	All      bool           // check every backup in the location
	Progress func(Progress) // optional; called once a second from one goroutine, and starts again with each backup
}

// Verified is the result of checking one backup.
type Verified struct {
	Backup   string
	Manifest *Manifest // nil if both the manifest and its copy are damaged
	Damage   []*Damage // empty if the backup is intact
}

// Verify reads the manifest and every object of the selected backups, and checks them as a restore does. It needs no
// cluster and writes nothing. It calls the callback after each backup, newest first, and reads an object only once even
// if several backups share it. It fails with ErrDamaged after the last backup if any backup is damaged. It may also
// fail with ErrUsage or an error from the backup location.
func Verify(ctx context.Context, from Place, which Selection, each func(Verified)) error {
	if which.All && which.Backup != "" {
		return usage("--all excludes --backup")
	}
	list, err := listObjects(ctx, from)
	if err != nil {
		return err
	}
	chosen, err := chooseBackup(list, which.Backup)
	if err != nil {
		return err
	}
	names := []string{chosen}
	if which.All {
		names = backupNames(list)
	}
	objects, damaged := newInventory(from, list, new(meter)), 0
	for _, name := range slices.Backward(names) {
		f, err := inspectManifest(ctx, from, list, name)
		if err != nil {
			return err
		}
		v := Verified{name, f.m, f.damage}
		if f.m != nil {
			damage, err := verifyObjects(ctx, objects, f.m, which.Progress)
			if err != nil {
				return err
			}
			v.Damage = append(v.Damage, damage...)
		}
		if len(v.Damage) > 0 {
			damaged++
		}
		each(v)
	}
	if damaged == 0 {
		return nil
	}
	repair := "dyno backup"
	if all := backupNames(list); which.All || chosen != all[len(all)-1] {
		repair += " --check all"
	}
	return fmt.Errorf("%w: found damage in %d of %d checked backups; %s repairs it as far as the source cluster still "+
		"has the records", ErrDamaged, damaged, len(names), repair)
}

// verifyObjects checks all objects of a backup, and returns the damaged objects in the manifest's order.
func verifyObjects(ctx context.Context, objects *inventory, m *Manifest, report func(Progress)) (damage []*Damage,
	err error) {
	all := objectRefs(m.Topics)
	_, records, _ := m.Totals()
	objects.done.records.Store(0)
	defer objects.done.run(records, report)()
	err = forEach(ctx, copyWorkers, all, func(ctx context.Context, o objectRef) error {
		err := objects.check(ctx, o)
		if errors.Is(err, ErrDamaged) {
			err = nil
		}
		objects.done.records.Add(o.End - max(o.Base, o.part.partition().Start))
		return err
	})
	for _, o := range all {
		if d := objects.damageOf(o.name()); d != nil {
			damage = append(damage, d)
		}
	}
	return damage, err
}
