package limitednet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

const (
	tunDevice    = "/dev/net/tun"
	ownNamespace = "/proc/thread-self/ns/net"
	packetBytes  = 9000 // the MTU, as in a data centre
)

// subnet holds the first three bytes of each address. The last byte is the number of the host plus 1.
var subnet = [3]byte{10, 213, 0}

// Address returns the IP address of a host. Hosts are numbered from 0.
func Address(host int) netip.Addr {
	return netip.AddrFrom4([4]byte{subnet[0], subnet[1], subnet[2], byte(host + 1)})
}

// Check returns an error that says what this machine or this user lacks to create a network.
func Check() error {
	if os.Geteuid() != 0 {
		return errors.New("a network with limits needs root, because it consists of network namespaces")
	}
	if _, err := exec.LookPath("nsenter"); err != nil {
		return errors.New("a network with limits needs the program nsenter, which is not in PATH")
	}
	n, err := Create(1, Link{})
	if err != nil {
		return fmt.Errorf("a network with limits needs network namespaces and %s, which a container has only if it "+
			"is privileged: %w", tunDevice, err)
	}
	return n.Close()
}

// Network is a set of connected hosts. It is safe for concurrent use, except for Close.
type Network struct {
	*links
	namespaces []*os.File
	devices    []int // the file descriptor of each host's TUN device
	router     *router
}

// Create creates a network in which each host has the given link.
func Create(hosts int, l Link) (_ *Network, err error) {
	n := &Network{links: newLinks(hosts, l)}
	for host := 0; host < hosts && err == nil; host++ {
		err = inNamespace(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, n.addHost)
	}
	if err == nil {
		n.router, err = startRouter(n.links, n.devices)
	}
	if err != nil {
		return nil, fmt.Errorf("create a network: %w", errors.Join(err, n.Close()))
	}
	return n, nil
}

// inNamespace calls work on a thread that the enter callback has moved to another network namespace.
func inNamespace(enter, work func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, err := os.Open(ownNamespace)
	if err != nil {
		return err
	}
	defer own.Close()
	if err := enter(); err != nil {
		return fmt.Errorf("enter a network namespace: %w", err)
	}
	// The thread returns instead of exiting, because its exit would signal the children that it has started.
	defer func() {
		if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
			panic("BUG: return to the network namespace of the lab: " + err.Error())
		}
	}()
	return work()
}

// addHost makes the new namespace of the calling thread the next host.
func (n *Network) addHost() error {
	address := Address(len(n.namespaces))
	namespace, err := os.Open(ownNamespace)
	if err != nil {
		return err
	}
	n.namespaces = append(n.namespaces, namespace)
	device, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", tunDevice, err)
	}
	n.devices = append(n.devices, device)
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open a socket: %w", err)
	}
	defer unix.Close(socket)
	for _, step := range []struct {
		name    string
		fd      int
		request uint
		set     func(*unix.Ifreq)
	}{
		{"eth0", device, unix.TUNSETIFF, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI) }},
		{"eth0", socket, unix.SIOCSIFADDR, func(r *unix.Ifreq) { _ = r.SetInet4Addr(address.AsSlice()) }},
		{"eth0", socket, unix.SIOCSIFNETMASK, func(r *unix.Ifreq) { _ = r.SetInet4Addr(net.CIDRMask(24, 32)) }},
		{"eth0", socket, unix.SIOCSIFMTU, func(r *unix.Ifreq) { r.SetUint32(packetBytes) }},
		{"eth0", socket, unix.SIOCSIFFLAGS, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_UP) }},
		{"lo", socket, unix.SIOCSIFFLAGS, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_UP) }},
	} {
		r, err := unix.NewIfreq(step.name)
		if err == nil {
			step.set(r)
			err = unix.IoctlIfreq(step.fd, step.request, r)
		}
		if err != nil {
			return fmt.Errorf("configure %s with ioctl %#x: %w", step.name, step.request, err)
		}
	}
	return nil
}

// Command returns the words that run a program on a host if they precede its name. The program keeps their pid.
func (n *Network) Command(host int) []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), n.namespaces[host].Fd())}
}

// on calls work on a host. The sockets that work opens on the calling goroutine belong to that host.
func (n *Network) on(host int, work func() error) error {
	return inNamespace(func() error { return unix.Setns(int(n.namespaces[host].Fd()), unix.CLONE_NEWNET) }, work)
}

// Dial connects from a host to an IP address and a port. It refuses a name, because Go would resolve and dial the name
// on other threads, which are outside the network.
func (n *Network) Dial(ctx context.Context, host int, address string) (conn net.Conn, err error) {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("dial %s in a network with limits: %w", address, err)
	}
	err = n.on(host, func() error {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// Close disconnects the hosts. It returns the error that has stopped the router early, if there is one.
func (n *Network) Close() (err error) {
	if n.router != nil {
		err = n.router.stop()
	}
	for _, device := range n.devices {
		err = errors.Join(err, unix.Close(device))
	}
	for _, namespace := range n.namespaces {
		err = errors.Join(err, namespace.Close())
	}
	return err
}
