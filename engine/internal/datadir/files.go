package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// mkdirDurable creates dir and its missing parents, and syncs their directory entries. If a parent were lost in a
// crash, the WAL would be lost with it.
func mkdirDurable(disk vfs.FS, dir string) error {
	var made []string
	for d := path.Clean(dir); ; d = path.Dir(d) {
		if _, err := disk.List(d); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		made = append(made, d)
	}
	if err := disk.MkdirAll(dir); err != nil {
		return err
	}
	for _, d := range made {
		if err := disk.SyncDir(path.Dir(d)); err != nil {
			return err
		}
	}
	return nil
}

// ReadFile reads a small file completely.
func ReadFile(disk vfs.FS, name string) ([]byte, error) {
	size, err := disk.Stat(name)
	if err != nil {
		return nil, err
	}
	f, err := disk.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, size)
	if _, err := f.ReadAt(b, 0); err != nil && size > 0 {
		return nil, err
	}
	return b, nil
}

// WriteFile replaces dir/name atomically and durably. A crash leaves either the old or the new content. The
// content is the concatenation of the parts.
func WriteFile(disk vfs.FS, dir, name string, parts ...[]byte) error {
	tmp := path.Join(dir, name+".tmp")
	if err := disk.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("write %s: %w", name, err)
	}
	f, err := disk.Create(tmp)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	for at := 0; len(parts) > 0 && err == nil; at, parts = at+len(parts[0]), parts[1:] {
		_, err = f.WriteAt(parts[0], int64(at))
	}
	if err == nil {
		err = f.Datasync()
	}
	if !mutant.KeepOpen.On() {
		err = cmp.Or(err, f.Close())
	}
	if err == nil {
		err = disk.Rename(tmp, path.Join(dir, name))
	} else {
		_ = disk.Remove(tmp) // a full disk needs the space back; otherwise the next call deletes the file
	}
	if err == nil {
		err = disk.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
