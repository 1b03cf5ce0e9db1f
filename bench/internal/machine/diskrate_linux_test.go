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
	rates, err := DiskRates(t.Context(), dir, size)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	if err != nil || rates.Write <= 0 || rates.Unsynced <= 0 || rates.Read <= 0 {
		t.Fatalf("%+v, %v", rates, err)
	}
	writtenAfter, _ := DiskWritten(dir)
	readAfter, _ := DiskRead(dir)
	if hasDevice && (writtenAfter-written < 3*size || readAfter-read < size) {
		t.Errorf("the device wrote %d bytes and read %d for a file of %d", writtenAfter-written, readAfter-read, size)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := DiskRates(canceled, dir, 1<<40); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestGrowthRateReachesTheDeviceAndLeavesNoFile(t *testing.T) {
	const writers, size = 3, 2 * syncedBytes
	dir := t.TempDir()
	before, hasDevice := DiskWritten(dir)
	rate, err := GrowthRate(t.Context(), dir, writers, size)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	if after, _ := DiskWritten(dir); err != nil || rate <= 0 || hasDevice && after-before < writers*size {
		t.Errorf("%v MB/s, %v; the device wrote %d bytes", rate, err, after-before)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := GrowthRate(canceled, dir, writers, size); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
