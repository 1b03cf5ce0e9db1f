package vfs

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// SectorBytes returns the smallest direct write that the file's device stores without reading or rewriting other bytes.
// The result is DirectAlign unless both the file system and the device report a smaller unit.
func (o *osFile) SectorBytes() int64 {
	defer runtime.KeepAlive(o.f)
	var st unix.Statx_t
	if err := unix.Statx(o.fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st); err != nil {
		return DirectAlign
	}
	return sectorOf(fmt.Sprintf("/sys/dev/block/%d:%d", st.Dev_major, st.Dev_minor), &st)
}

// sectorOf is SectorBytes, given the device's directory in sysfs and the file's status. Linux reports minimum_io_size
// as the physical sector of a plain device, and as the chunk of a RAID.
func sectorOf(device string, st *unix.Statx_t) int64 {
	if st.Mask&unix.STATX_DIOALIGN == 0 || st.Dio_offset_align == 0 {
		return DirectAlign
	}
	text, err := os.ReadFile(device + "/queue/minimum_io_size")
	if err != nil { // A partition has no queue of its own.
		text, _ = os.ReadFile(device + "/../queue/minimum_io_size")
	}
	physical, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil || physical <= 0 {
		return DirectAlign
	}
	sector := max(physical, int64(st.Dio_offset_align), int64(st.Dio_mem_align), sectorBytes)
	if DirectAlign%sector != 0 {
		return DirectAlign
	}
	return sector
}
