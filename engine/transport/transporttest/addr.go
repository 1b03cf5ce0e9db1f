package transporttest

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
)

// A test may close and reopen the ports in this range. These ports are below the ephemeral ports, which the kernel
// assigns to listeners on port 0 and to outgoing connections.
const (
	firstPort = 10_000
	portCount = 20_000
)

var portsTried atomic.Uint32

// FreeAddr returns an unused loopback TCP address that stays free while the test's server is down. The IP address is
// derived from the process id, and each port is handed out only once.
func FreeAddr(t testing.TB) string {
	t.Helper()
	pid := os.Getpid()
	host := fmt.Sprintf("127.%d.%d.%d", 16+pid>>14&0x7f, pid>>7&0x7f, 1+pid&0x7f)
	for range portCount {
		addr := fmt.Sprintf("%s:%d", host, firstPort+portsTried.Add(1)%portCount)
		if l, err := net.Listen("tcp", addr); err == nil {
			_ = l.Close()
			return addr
		}
	}
	t.Fatalf("no free port on %s", host)
	return ""
}
