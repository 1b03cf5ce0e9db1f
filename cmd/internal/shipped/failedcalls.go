package main

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// The kernel counts the failed system calls in a histogram. Unlike a tracer, that needs no change to the unit or to the
// container, and it includes the calls that a filter refuses.
const exitEvent = "/sys/kernel/tracing/events/raw_syscalls/sys_exit"

// resetFailedCalls starts to count. It omits the failures whose number depends on the time.
func resetFailedCalls() error {
	trigger := "hist:keys=id.syscall,ret if " + strings.Join([]string{
		`comm == "dyno" && id >= 0 && ret < 0`,
		// These errors only end a wait. The codes from 512 make the kernel restart a call.
		fmt.Sprintf("ret != -%d && ret != -%d && ret != -%d && ret > -512", unix.EAGAIN, unix.EINTR, unix.ETIMEDOUT),
		// Go offers each file that it opens to epoll, which refuses regular files.
		fmt.Sprintf("id != %d", unix.SYS_EPOLL_CTL),
		// The periodic save of a file first removes any temporary file.
		fmt.Sprintf("(id != %d || ret != -%d)", unix.SYS_UNLINKAT, unix.ENOENT),
	}, " && ")
	return run("echo " + quote(trigger) + " >" + exitEvent + "/trigger")
}

var histogramLine = regexp.MustCompile(`id: (\w+) *\[ *\d+\], ret: *-(\d+) *\} hitcount: *(\d+)`)

// failedCalls returns the number of failed calls, and a list by call and error.
func failedCalls() (total float64, list string, err error) {
	histogram, err := shell("cat " + exitEvent + "/hist")
	for _, m := range histogramLine.FindAllStringSubmatch(histogram, -1) {
		errno, _ := strconv.ParseUint(m[2], 10, 64)
		count, _ := strconv.ParseFloat(m[3], 64)
		total += count
		list += fmt.Sprintf(" %s:%s=%s", strings.TrimPrefix(m[1], "sys_"), unix.ErrnoName(unix.Errno(errno)), m[3])
	}
	if total == 0 { // each start looks for files that do not exist
		err = errors.Join(err, fmt.Errorf("count the failed system calls: the histogram is empty: %s", histogram))
	}
	return total, list, err
}
