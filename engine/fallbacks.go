package engine

import (
	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
	"dyno/wal/vfs"
)

// watchFallbacks returns nil for a node on a simulated disk, whose behaviour must not depend on the machine.
func (n *Node) watchFallbacks() *fallback.Reporter {
	if n.cfg.FS != vfs.OS() {
		return nil
	}
	checkSocketOptions()
	return fallback.NewReporter(n.logger)
}

// checkSocketOptions tries the options that connections set without checking the result.
func checkSocketOptions() {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return // the listeners report a lack of sockets
	}
	defer func() { _ = unix.Close(fd) }()
	fallback.UserTimeout.Note(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 1))
	fallback.UnsentLimit.Note(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 1))
}
