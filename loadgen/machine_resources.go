package loadgen

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// cpuSeconds returns the user and system CPU time that this process has used.
func cpuSeconds() float64 {
	var ru unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &ru); err != nil {
		panic("BUG: getrusage: " + err.Error())
	}
	return float64(ru.Utime.Nano()+ru.Stime.Nano()) / 1e9
}

// openFilesMax returns this process's limit on open files.
func openFilesMax() (uint64, error) {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 0, fmt.Errorf("failed to read the open file limit: %w", err)
	}
	return l.Cur, nil
}

// ioStalled returns the total time, in us, during which some task on this machine waited for I/O. ok is false if the
// kernel has no pressure stall information.
func ioStalled() (us int64, ok bool) {
	raw, _ := os.ReadFile("/proc/pressure/io")
	some, _, _ := strings.Cut(string(raw), "\n") // some avg10=0.00 avg60=0.00 avg300=0.00 total=123
	_, total, _ := strings.Cut(some, "total=")
	us, err := strconv.ParseInt(total, 10, 64)
	return us, err == nil
}

// allLocal reports whether all brokers have loopback addresses, in which case this machine's I/O pressure applies to
// them.
func allLocal(brokers []string) bool {
	return !slices.ContainsFunc(brokers, func(address string) bool {
		host, _, _ := net.SplitHostPort(address)
		return host != "localhost" && !net.ParseIP(host).IsLoopback()
	})
}
