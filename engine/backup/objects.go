package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// objectRef refers to an object of a partition.
type objectRef struct {
	part partRef
	Object
}

// objectRefs returns the objects of all partitions of the given topics.
func objectRefs(topics []Topic) (all []objectRef) {
	for i := range topics {
		for j, p := range topics[i].Partitions {
			for _, o := range p.Objects {
				all = append(all, objectRef{partRef{&topics[i], j}, o})
			}
		}
	}
	return all
}

// name returns the object's full name in the backup location.
func (o objectRef) name() string { return objectsDir(o.part.topic, o.part.index) + o.String() }

// checkListed returns a *Damage unless a listing of the backup location has the object with the right size.
func (o objectRef) checkListed(list map[string]int64) error {
	if size, ok := list[o.name()]; !ok {
		return &Damage{o.name(), errMissing}
	} else if size != o.Bytes {
		return &Damage{o.name(), fmt.Errorf("the object has %d bytes, want %d", size, o.Bytes)}
	}
	return nil
}

// read returns the object's content, and its batches as subslices of that content. It fails with a *Damage or an error
// from the backup location.
func (o objectRef) read(ctx context.Context, from Place) (data []byte, list []storedBatch, err error) {
	data, err = from.Get(ctx, o.name(), o.Bytes+1)
	if err != nil && !errors.Is(err, errMissing) {
		return nil, nil, fmt.Errorf("failed to read %s: %w", o.name(), err)
	}
	if err == nil {
		list, err = o.split(data)
	}
	if err != nil {
		return nil, nil, &Damage{o.name(), err}
	}
	return data, list, nil
}

// split checks that data has the size, the checksum and the offsets of the object, and returns its batches.
func (o Object) split(data []byte) (list []storedBatch, err error) {
	if int64(len(data)) != o.Bytes {
		return nil, fmt.Errorf("the object does not have the %d bytes that its name states", o.Bytes)
	}
	if hashOf(data) != o.SHA256 {
		return nil, errChecksum
	}
	at := o.Base
	for len(data) > 0 {
		var s storedBatch
		if s, data, err = nextBatch(data); err != nil {
			return nil, err
		}
		if s.base < at || s.base > at && o.Kind == "" {
			return nil, fmt.Errorf("a batch begins at offset %d, want %d", s.base, at)
		}
		list, at = append(list, s), s.end
	}
	if at != o.End {
		return nil, fmt.Errorf("the object's batches do not end at offset %d", o.End)
	}
	return list, nil
}

// inventory remembers which objects of a backup location are intact, so that a command reads each object at most once.
// It is safe for concurrent use.
type inventory struct {
	at        Place
	done      *meter
	sizesOnly bool // trust each object that has the right size

	mu       sync.Mutex
	list     map[string]int64   // guarded by mu; the size of each object
	checked  map[string]*Damage // guarded by mu; nil for an intact object
	repaired []*Damage          // guarded by mu
}

// newInventory returns an inventory that starts from a listing, and adds the objects that it stores to that listing.
func newInventory(at Place, list map[string]int64, done *meter) *inventory {
	return &inventory{at: at, done: done, list: list, checked: map[string]*Damage{}}
}

// check returns nil if the object is intact. Otherwise it returns a *Damage or an error from the backup location.
func (v *inventory) check(ctx context.Context, o objectRef) error {
	v.mu.Lock()
	d, known := v.checked[o.name()]
	err := o.checkListed(v.list)
	v.mu.Unlock()
	if d != nil {
		return d
	}
	if known {
		return nil
	}
	if err == nil && !v.sizesOnly {
		_, _, err = o.read(ctx, v.at)
		v.done.checked.Add(o.Bytes)
	}
	if d, damaged := errors.AsType[*Damage](err); damaged || err == nil {
		v.record(o.name(), d)
	}
	return err
}

// record stores the result of a check, which is nil for an intact object.
func (v *inventory) record(name string, d *Damage) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.checked[name] = d
}

// has reports whether the backup location lists an object.
func (v *inventory) has(name string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, ok := v.list[name]
	return ok
}

// damageOf returns the damage that a check has found in an object, unless the object has been repaired since then.
func (v *inventory) damageOf(name string) *Damage {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.checked[name]
}

// put stores an object, which repairs any damaged object of the same name.
func (v *inventory) put(ctx context.Context, name string, data []byte) error {
	if err := v.at.Put(ctx, name, data); err != nil {
		return fmt.Errorf("failed to store %s: %w", name, err)
	}
	v.done.bytes.Add(int64(len(data)))
	v.mu.Lock()
	defer v.mu.Unlock()
	if d := v.checked[name]; d != nil {
		v.repaired = append(v.repaired, d)
	}
	v.list[name], v.checked[name] = int64(len(data)), nil
	return nil
}
