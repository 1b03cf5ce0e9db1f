package machine

import (
	"context"
	"errors"
	"os"
	"testing"
)

func TestDiskRatesReachTheDeviceAndLeaveNoFile(t *testing.T) {
	const size = 4 << 20
	dir := t.TempDir()
	written, hasDevice := DiskWritten(dir)
	read, _ := DiskRead(dir)
	writeRate, readRate, err := DiskRates(t.Context(), dir, size)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	if err != nil || writeRate <= 0 || readRate <= 0 {
		t.Fatalf("write %v MB/s, read %v MB/s, %v", writeRate, readRate, err)
	}
	writtenAfter, _ := DiskWritten(dir)
	readAfter, _ := DiskRead(dir)
	if hasDevice && (writtenAfter-written < 2*size || readAfter-read < size) {
		t.Errorf("the device wrote %d bytes and read %d for a file of %d", writtenAfter-written, readAfter-read, size)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := DiskRates(canceled, dir, 1<<40); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
