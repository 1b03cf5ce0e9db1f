package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
)

// dir is a backup location in the file system. Object names cannot escape its root directory.
type dir struct{ root *os.Root }

// partSuffix is the name suffix of a file that is still being written.
const partSuffix = ".part"

func openDir(name string, write bool) (Place, error) {
	if write {
		if err := os.MkdirAll(name, 0o750); err != nil {
			return nil, usage("%w", err)
		}
	}
	root, err := os.OpenRoot(name)
	if err != nil {
		return nil, usage("%w", err)
	}
	return dir{root}, nil
}

// Put writes a temporary file and renames it, so a file with the final name is always complete.
func (d dir) Put(_ context.Context, name string, data []byte) error {
	if err := d.root.MkdirAll(path.Dir(name), 0o750); err != nil {
		return err
	}
	part := name + "." + rand.Text() + partSuffix // random, because a concurrent backup may store the same object
	f, err := d.root.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = d.root.Rename(part, name)
	}
	if err != nil {
		return errors.Join(err, d.root.Remove(part)) // free the space, because the disk may be full
	}
	for at := name; at != "."; {
		at = path.Dir(at)
		if err := d.sync(at); err != nil {
			return err
		}
	}
	return nil
}

// sync makes the entries of a directory durable.
func (d dir) sync(name string) error {
	f, err := d.root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d dir) Get(_ context.Context, name string, limit int64) ([]byte, error) {
	f, err := d.root.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errMissing
	}
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, limit))
	return b, errors.Join(err, f.Close())
}

func (d dir) List(ctx context.Context, prefix string) (map[string]int64, error) {
	list := map[string]int64{}
	err := fs.WalkDir(d.root.FS(), strings.TrimSuffix(prefix, "/"), func(name string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || e.IsDir() || strings.HasSuffix(name, partSuffix) {
			return errors.Join(err, ctx.Err())
		}
		info, err := e.Info()
		if err == nil {
			list[name] = info.Size()
		}
		return err
	})
	return list, err
}
