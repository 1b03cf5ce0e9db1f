package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"dyno/internal/access"
	"dyno/wal/vfs"
)

// usersFile holds the SCRAM keys of the user from dyno format, until the metadata has a user.
const usersFile = "first-user.json"

// WriteFirstUsers stores the credentials with which a new cluster starts. It creates the directory if necessary.
func WriteFirstUsers(disk vfs.FS, dir string, users []access.Credential) error {
	b, err := json.Marshal(users)
	if err == nil {
		err = mkdirDurable(disk, dir)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", usersFile, err)
	}
	return WriteFile(disk, dir, usersFile, b)
}

// FirstUsers returns the credentials that WriteFirstUsers has stored, if there are any.
func (d *Dir) FirstUsers() (users []access.Credential, err error) {
	b, err := ReadFile(d.FS, path.Join(d.Path, usersFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", usersFile, err)
	case json.Unmarshal(b, &users) != nil || (&access.Change{SetCredentials: users}).Check() != nil:
		return nil, fmt.Errorf("%s in %s is damaged; delete the file to start without that user", usersFile, d.Path)
	}
	return users, nil
}

// RemoveFirstUsers deletes the file that WriteFirstUsers has written. It is idempotent.
func (d *Dir) RemoveFirstUsers() error {
	if err := d.FS.Remove(path.Join(d.Path, usersFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Protect closes the subdirectories to other users of the machine. An older dyno has created them world-readable.
func (d *Dir) Protect() error {
	disk, ok := d.FS.(vfs.Protector)
	for life := 0; ok && life <= d.Meta().Life; life++ {
		for _, name := range []string{WALDir, PartitionsDir, MetadataDir} {
			if err := disk.Protect(path.Join(home(d.Path, life), name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("the data must not be world-readable: %w", err)
			}
		}
	}
	return nil
}
