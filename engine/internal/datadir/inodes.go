package datadir

// inodesMin is the number of free inodes below which a node cannot count on creating the files of a partition.
const inodesMin = 8

// Inodes counts the files that a file system can still create, and that it can hold in all.
type Inodes struct{ Free, Total int64 }

// UsedUp reports whether the creation of files fails for lack of inodes. That error is the same as for a full disk.
func (i Inodes) UsedUp() bool { return i.Total > 0 && i.Free < inodesMin }

// ScarceInodes returns the inodes of the directory's disk if a smaller share of them is free than of the disk's space.
// Otherwise it returns the zero value, because some file systems derive their free inodes from their free space.
func (d *Dir) ScarceInodes() Inodes {
	disk, ok := d.FS.(interface {
		Inodes(dir string) (free, total int64, err error)
	})
	if !ok {
		return Inodes{}
	}
	free, total, err := disk.Inodes(d.Path)
	if err != nil || total == 0 || float64(free)/float64(total) >= float64(d.Free())/float64(d.Size()) {
		return Inodes{}
	}
	return Inodes{free, total}
}
