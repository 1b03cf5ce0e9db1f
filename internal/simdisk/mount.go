package simdisk

import (
	"io"
	"maps"
	"slices"
	"strings"
)

// FileSystem is vfs.FS, if F is vfs.File. This package cannot name these types, because package vfs imports it.
type FileSystem[F StoredFile] interface {
	Create(name string) (F, error)
	Open(name string) (F, error)
	Remove(name string) error
	RemoveAll(name string) error
	Rename(oldname, newname string) error
	MkdirAll(dir string) error
	List(dir string) ([]string, error)
	Stat(name string) (size int64, err error)
	SyncDir(dir string) error
	Lock(name string) (io.Closer, error)
	Free(dir string) (int64, error)
}

// FS is a file system whose calls take as long as on a Disk. S is vfs.FS, and F is vfs.File.
type FS[S FileSystem[F], F StoredFile] struct {
	FileSystem[F]
	disk  *Disk
	class string
}

// Mount applies the model to a file system. It changes nothing but the time that the calls take.
func Mount[S FileSystem[F], F StoredFile](inner S, disk *Disk) S {
	return (&FS[S, F]{FileSystem: inner, disk: disk}).InClass("")
}

// InClass returns a view whose calls, and those of the files that it opens, belong to a class of the I/O scheduler.
func (fs *FS[S, F]) InClass(class string) S {
	var view FileSystem[F] = &FS[S, F]{fs.FileSystem, fs.disk, class}
	return view.(S)
}

func (fs *FS[S, F]) noteLookup() { fs.disk.observe(Call{Kind: Lookup, Class: fs.class}) }

// Create creates a file.
func (fs *FS[S, F]) Create(name string) (F, error) {
	fs.noteLookup()
	f, err := fs.FileSystem.Create(name)
	if err != nil {
		return f, err
	}
	fs.disk.mu.Lock()
	defer fs.disk.mu.Unlock()
	fs.disk.unlink(name) // a test may have removed the file behind the model
	return fs.describe(f, fs.disk.lookup(name, 0)), nil
}

// Open opens a file.
func (fs *FS[S, F]) Open(name string) (F, error) {
	fs.noteLookup()
	f, err := fs.FileSystem.Open(name)
	if err != nil {
		return f, err
	}
	size, _ := f.Size() // affects only the time of later calls
	fs.disk.mu.Lock()
	defer fs.disk.mu.Unlock()
	return fs.describe(f, fs.disk.lookup(name, size)), nil
}

// describe returns a new descriptor. The caller holds Disk.mu.
func (fs *FS[S, F]) describe(stored F, model *inode) F {
	model.descriptors++
	fs.disk.descriptors++
	f := &File[F]{StoredFile: stored, descriptor: &descriptor{inode: model}}
	return f.InClass(fs.class)
}

// Remove removes a file.
func (fs *FS[S, F]) Remove(name string) error {
	if err := fs.FileSystem.Remove(name); err != nil {
		fs.noteLookup()
		return err
	}
	fs.disk.free(fs.class, func() int64 { return fs.disk.unlink(name) })
	return nil
}

// RemoveAll removes a tree.
func (fs *FS[S, F]) RemoveAll(dir string) error {
	if err := fs.FileSystem.RemoveAll(dir); err != nil {
		fs.noteLookup()
		return err
	}
	fs.disk.free(fs.class, func() (freed int64) {
		for _, name := range slices.Collect(maps.Keys(fs.disk.files)) {
			if name == dir || strings.HasPrefix(name, dir+"/") {
				freed += fs.disk.unlink(name)
			}
		}
		return freed
	})
	return nil
}

// Rename renames a file. The space of a file that it replaces is freed in no time.
func (fs *FS[S, F]) Rename(oldname, newname string) error {
	fs.noteLookup()
	if err := fs.FileSystem.Rename(oldname, newname); err != nil {
		return err
	}
	d := fs.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[oldname]
	delete(d.files, oldname)
	d.unlink(newname)
	if f != nil {
		d.files[newname] = f
	}
	return nil
}

// SyncDir commits the journal.
func (fs *FS[S, F]) SyncDir(dir string) error {
	fs.disk.sync(fs.class, fs.disk.journal)
	return fs.FileSystem.SyncDir(dir)
}

// MkdirAll takes no time.
func (fs *FS[S, F]) MkdirAll(dir string) error {
	fs.noteLookup()
	return fs.FileSystem.MkdirAll(dir)
}

// List takes no time.
func (fs *FS[S, F]) List(dir string) ([]string, error) {
	fs.noteLookup()
	return fs.FileSystem.List(dir)
}

// Stat takes no time.
func (fs *FS[S, F]) Stat(name string) (int64, error) {
	fs.noteLookup()
	return fs.FileSystem.Stat(name)
}

// Free takes no time.
func (fs *FS[S, F]) Free(dir string) (int64, error) {
	fs.noteLookup()
	return fs.FileSystem.Free(dir)
}
