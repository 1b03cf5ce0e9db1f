package datadir

// Blocks describes the space that a file system takes beyond the contents of the files. The zero value takes none.
type Blocks struct {
	Bytes    int64 // the unit in which files get space
	DirBytes int64 // the space of a small directory
}

// Blocks returns the overhead of the directory's disk, or the zero value if the overhead is unknown.
func (d *Dir) Blocks() (b Blocks) {
	if disk, ok := d.FS.(interface {
		Blocks(dir string) (blockBytes, dirBytes int64, err error)
	}); ok {
		b.Bytes, b.DirBytes, _ = disk.Blocks(d.Path) // both are 0 after an error
	}
	return b
}

// Padding estimates the unused parts of the last blocks of some files, given the sum of the files' sizes.
func (b Blocks) Padding(files, bytes int64) int64 {
	if b.Bytes == 0 || bytes == 0 {
		return 0
	}
	return (b.Bytes-bytes%b.Bytes)%b.Bytes + (files-1)*b.Bytes/2
}
