package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"dyno/bench/internal/process"

	"golang.org/x/sys/unix"
)

// lockName is the name of the machine-wide lab lock. The lock is an abstract socket, so it leaves no file behind and
// the kernel releases it when the process exits. It is visible to all users in the network namespace.
const lockName = "@dyno-lab"

// Acquire takes the lab lock, which ensures that only one lab measures on this machine. Closing the returned value
// releases the lock. If the lock is held, Acquire returns an ErrBusy error that names the holder.
func Acquire(name string) (io.Closer, error) {
	l, err := net.Listen("unix", name)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf(
			"%w: another benchmark is running (%s), and the two would distort each other. Wait for it to finish",
			process.ErrBusy, lockHolder(name))
	}
	if err != nil {
		return nil, fmt.Errorf("acquire the lab lock: %w", err)
	}
	return l, nil
}

// acquireInTurn implements Options.Queue.
func acquireInTurn(ctx context.Context, opt *Options) (io.Closer, error) {
	for first := true; ; first = false {
		lock, err := Acquire(opt.Lock)
		if !opt.Queue || !errors.Is(err, process.ErrBusy) {
			return lock, err
		}
		if first {
			fmt.Fprintf(opt.Err, "waiting until another benchmark has ended (%s)\n", lockHolder(opt.Lock))
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Second):
		}
	}
}

// lockHolder describes the process that listens on the lock. The holder never calls accept, but the kernel completes
// the connection anyway and reports the peer's credentials (unix(7)).
func lockHolder(name string) string {
	const unknown = "unknown process"
	c, err := net.Dial("unix", name)
	if err != nil {
		return unknown
	}
	defer c.Close()
	raw, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return unknown
	}
	var pid int32
	err = raw.Control(func(fd uintptr) {
		if cred, cerr := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); cerr == nil {
			pid = cred.Pid
		}
	})
	if err != nil || pid == 0 {
		return unknown
	}
	cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	words := strings.Fields(strings.ReplaceAll(string(cmdline), "\x00", " "))
	return fmt.Sprintf("process %d: %.80s", pid, strings.Join(words, " "))
}
