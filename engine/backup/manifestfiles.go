package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// A manifest is stored in two identical files, because the cluster cannot supply it again. Without the copy, a lost
// manifest would also look like an interrupted backup, and a restore would take an older backup for the newest one.
// The copy is written second, so an interrupted backup never leaves a copy without its manifest.
const (
	backupSuffix = ".json"
	copySuffix   = ".copy" // an older dyno ignores such files
)

// manifestName returns the object name of a backup's manifest.
func manifestName(backup string) string { return backupsDir + backup + backupSuffix }

// copyName returns the object name of the copy of a backup's manifest.
func copyName(backup string) string { return backupsDir + backup + copySuffix }

// backupNames returns the names of the finished backups in a list of stored objects, oldest first.
func backupNames(list map[string]int64) (names []string) {
	for name := range list {
		short, ok := strings.CutPrefix(name, backupsDir)
		if ext := path.Ext(short); ok && (ext == backupSuffix || ext == copySuffix) {
			names = append(names, strings.TrimSuffix(short, ext))
		}
	}
	return distinct(names)
}

// chooseBackup returns the requested backup's name, or the newest backup's name if the request is empty.
func chooseBackup(list map[string]int64, requested string) (string, error) {
	names := backupNames(list)
	switch {
	case len(names) == 0 && len(list) > 0:
		return "", fmt.Errorf("%w: the backup was never finished; run dyno backup again", ErrDamaged)
	case len(names) == 0:
		return "", usage("there is no backup")
	case requested != "" && !slices.Contains(names, requested):
		return "", usage("there is no backup %s; the newest is %s", requested, names[len(names)-1])
	}
	return cmp.Or(requested, names[len(names)-1]), nil
}

// envelope is the content of a manifest file: the manifest and its checksum.
type envelope struct {
	Format int             `json:"format"`
	SHA256 string          `json:"sha256"` // checksum of the Backup field
	Backup json.RawMessage `json:"backup"`
}

// seal returns the content of a manifest file, given the manifest's JSON encoding.
func (m *Manifest) seal(inner []byte) ([]byte, error) {
	return json.Marshal(envelope{m.format(), hashOf(inner), inner})
}

// store validates the manifest, and writes it and its copy.
func (m *Manifest) store(ctx context.Context, to Place) error {
	if err := m.check(); err != nil {
		return fmt.Errorf("BUG: %w", err)
	}
	m.Copied = true
	data, err := json.Marshal(m)
	if err == nil {
		data, err = m.seal(data)
	}
	if err != nil {
		return err
	}
	for _, name := range []string{manifestName(m.Name), copyName(m.Name)} {
		if err := to.Put(ctx, name, data); err != nil {
			return fmt.Errorf("failed to store %s: %w", name, err)
		}
	}
	return nil
}

var errNewerFormat = errors.New("a newer version wrote it")

// decodeManifest parses and validates a file of a backup's manifest.
func decodeManifest(backup string, data []byte) (*Manifest, error) {
	var e envelope
	if err := json.Unmarshal(data, &e); err != nil {
		return nil, err
	}
	if e.Format > formatPlaceholders {
		return nil, fmt.Errorf("the manifest has format %d, but this binary reads formats up to %d: %w", e.Format,
			formatPlaceholders, errNewerFormat)
	}
	if hashOf(e.Backup) != e.SHA256 {
		return nil, errChecksum
	}
	m := new(Manifest)
	if err := json.Unmarshal(e.Backup, m); err != nil {
		return nil, err
	}
	if err := m.check(); err != nil {
		return nil, err
	}
	if m.format() > e.Format {
		return nil, fmt.Errorf("the contents need format %d, but the manifest has format %d", m.format(), e.Format)
	}
	if !m.Copied {
		return m, nil
	}
	if m.Name != backup {
		return nil, fmt.Errorf("the manifest belongs to backup %s", m.Name)
	}
	if sealed, err := m.seal(e.Backup); err != nil || !bytes.Equal(sealed, data) {
		return nil, errors.New("the bytes around the checksum have changed")
	}
	return m, nil
}

// manifestFiles is the result of reading the files of one backup's manifest.
type manifestFiles struct {
	m      *Manifest // nil if no file is intact
	intact string    // the name of an intact file
	data   []byte    // the content of that file
	damage []*Damage
	unread error // the first error from the backup location
}

// read adds one file to the result. A file that cannot be read counts as damaged, unless the backup location has an
// outage or the context has ended.
func (f *manifestFiles) read(ctx context.Context, from Place, list map[string]int64, backup, name string) error {
	data, err := []byte(nil), errMissing
	if _, ok := list[name]; ok { // S3 answers "access denied" for a missing object if the keys are limited to a prefix
		data, err = from.Get(ctx, name, listBytesMax)
	}
	if err != nil && !errors.Is(err, errMissing) {
		failed := fmt.Errorf("failed to read %s: %w", name, err)
		if errors.Is(err, errGaveUp) || ctx.Err() != nil {
			return failed
		}
		f.unread = cmp.Or(f.unread, failed)
	}
	var m *Manifest
	if err == nil {
		m, err = decodeManifest(backup, data)
	}
	if err != nil {
		f.damage = append(f.damage, &Damage{name, err})
	} else if f.m == nil {
		f.m = m
		f.intact = name
		f.data = data
	}
	return nil
}

// inspectManifest reads a backup's manifest and its copy. list is a listing of the backup location. inspectManifest
// fails if the location has an outage, if a file cannot be read and no file is intact, or if a newer dyno wrote the
// manifest.
func inspectManifest(ctx context.Context, from Place, list map[string]int64, backup string) (manifestFiles, error) {
	var f manifestFiles
	err := f.read(ctx, from, list, backup, manifestName(backup))
	_, copyListed := list[copyName(backup)]
	copyExpected := f.m != nil && f.m.Copied
	if err == nil && (copyListed || copyExpected) {
		err = f.read(ctx, from, list, backup, copyName(backup))
	}
	for _, d := range f.damage {
		if !errors.Is(d.Cause, errNewerFormat) {
			continue
		}
		if f.m == nil {
			return f, fmt.Errorf("failed to read %s: %w", d.Object, d.Cause)
		}
		d.Cause = errors.New("the number of the format has changed")
	}
	if err == nil && f.m == nil {
		err = f.unread
	}
	return f, err
}

// loadManifest reads and validates a manifest. It fails with ErrDamaged or an error from the backup location. It reads
// the copy only to say how a damaged manifest can be repaired.
func loadManifest(ctx context.Context, from Place, list map[string]int64, backup string) (*Manifest, error) {
	var f manifestFiles
	if err := f.read(ctx, from, list, backup, manifestName(backup)); err != nil || f.m != nil {
		return f.m, err
	}
	switch f, err := inspectManifest(ctx, from, list, backup); {
	case err != nil:
		return nil, err
	case f.intact == manifestName(backup): // another command has just repaired the manifest
		return f.m, nil
	case f.m != nil:
		return nil, fmt.Errorf("%w; replace it with its intact copy %s", f.damage[0], f.intact)
	default:
		return nil, f.damage[0]
	}
}
