package machine

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Probes holds the median times, in ns, of basic disk, network and CPU operations. The times show whether the machine
// was equally fast in two runs. They are not benchmark results.
type Probes struct {
	SyncGrowNs      float64 `json:"sync_grow_ns"`      // pwrite of 4 KiB plus fdatasync, extending the file
	SyncFallocateNs float64 `json:"sync_fallocate_ns"` // pwrite and fdatasync, into fallocated space
	SyncWrittenNs   float64 `json:"sync_written_ns"`   // pwrite and fdatasync, over previously written space
	LoopbackNs      float64 `json:"loopback_ns"`       // TCP round trip of one byte
	CPULoopNs       float64 `json:"cpu_loop_ns"`       // CRC32C over 1 MiB
}

const (
	probeSyncs  = 64
	probeTrips  = 1000
	probeLoops  = 64
	probeBlock  = 4 << 10
	probeExtent = probeSyncs * probeBlock
)

// Probe times basic disk, network and CPU operations, using a temporary file in dir. It blocks for about 100 ms and
// should be called while the machine is idle.
func Probe(dir string) (Probes, error) {
	var p Probes
	var errs [5]error
	path := filepath.Join(dir, ".probe")
	p.SyncGrowNs, errs[0] = probeSync(path, func(*os.File) error { return nil })
	p.SyncFallocateNs, errs[1] = probeSync(path, func(f *os.File) error {
		return allocate(f, probeExtent)
	})
	p.SyncWrittenNs, errs[2] = probeSync(path, func(f *os.File) error {
		_, err := f.WriteAt(make([]byte, probeExtent), 0)
		return errors.Join(err, f.Sync())
	})
	p.LoopbackNs, errs[3] = probeLoopback()
	p.CPULoopNs, errs[4] = probeCPU()
	if err := errors.Join(errs[:]...); err != nil {
		return p, fmt.Errorf("machine speed probe failed: %w", err)
	}
	return p, nil
}

func probeSync(path string, prepare func(*os.File) error) (float64, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return 0, err
	}
	defer os.Remove(path)
	defer f.Close()
	if err := prepare(f); err != nil {
		return 0, err
	}
	block := make([]byte, probeBlock)
	return medianDuration(probeSyncs, func(i int) error {
		block[0] = byte(i)
		if _, err := f.WriteAt(block, int64(i)*probeBlock); err != nil {
			return err
		}
		return datasync(f)
	})
}

func probeLoopback() (float64, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	echo := make(chan error, 1) // buffered, so the echo goroutine can exit without a receiver
	go func() {
		c, err := l.Accept()
		if err == nil {
			_, err = io.Copy(c, c)
			c.Close()
		}
		echo <- err
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		l.Close()
		return 0, errors.Join(err, <-echo)
	}
	ns, err := roundTrips(c)
	c.Close()
	echoErr := <-echo
	if err == nil {
		err = echoErr
	}
	return ns, err
}

func roundTrips(c net.Conn) (float64, error) {
	if err := c.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return 0, err
	}
	var b [1]byte
	return medianDuration(probeTrips, func(int) error {
		if _, err := c.Write(b[:]); err != nil {
			return err
		}
		_, err := io.ReadFull(c, b[:])
		return err
	})
}

func probeCPU() (float64, error) {
	block := make([]byte, 1<<20)
	table := crc32.MakeTable(crc32.Castagnoli)
	var sum uint32
	return medianDuration(probeLoops, func(int) error {
		block[0] = byte(sum)
		sum = crc32.Update(sum, table, block)
		return nil
	})
}

// medianDuration calls the step function n times and returns the median duration in ns.
func medianDuration(n int, step func(i int) error) (float64, error) {
	times := make([]time.Duration, n)
	for i := range times {
		start := time.Now()
		if err := step(i); err != nil {
			return 0, err
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return float64(times[n/2].Nanoseconds()), nil
}
