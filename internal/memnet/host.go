package memnet

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// synRetry is the pause after a connection attempt that a link has lost.
const synRetry = 200 * time.Millisecond

// Host is the network endpoint of one process on a Switch. Several processes may have the same number.
type Host struct {
	sw *Switch
	id int

	// Switch.mu guards these fields.
	dead      bool
	listeners []net.Listener
}

// Host returns the endpoint of a new process. The number must be between 1 and 65535.
func (s *Switch) Host(id int) *Host { return &Host{sw: s, id: id} }

// ID returns the host's number.
func (h *Host) ID() int { return h.id }

// HostName returns the name that resolves to the address of a host.
func HostName(id int) string { return fmt.Sprint("host-", id) }

func addressOf(id int) netip.Addr { return netip.AddrFrom4([4]byte{127, 0, byte(id >> 8), byte(id)}) }

func hostAt(addr netip.Addr) int {
	ip := addr.As16()
	return int(ip[14])<<8 | int(ip[15])
}

// Listen listens on addr, which must have the host's IP address.
func (h *Host) Listen(addr string) (net.Listener, error) {
	h.sw.mu.Lock()
	defer h.sw.mu.Unlock()
	if h.dead {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRNOTAVAIL}
	}
	l, err := h.sw.network.Listen(addr)
	if err == nil {
		h.listeners = append(h.listeners, l)
	}
	return l, err
}

// LookupHost resolves a result of HostName, like net.Resolver.LookupHost.
func (h *Host) LookupHost(ctx context.Context, name string) ([]string, error) {
	h.sw.mu.Lock()
	lookupTime := h.sw.lookupTime
	h.sw.mu.Unlock()
	if err := pause(ctx, lookupTime); err != nil {
		return nil, &net.DNSError{UnwrapErr: err, Err: "i/o timeout", Name: name, IsTimeout: true}
	}
	var id uint16
	if _, err := fmt.Sscanf(name, "host-%d", &id); err != nil {
		return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	return []string{addressOf(int(id)).String()}, nil
}

// Dial connects to addr. It retries until ctx is done while a link loses the attempts.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	remote, err := h.resolve(ctx, addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	for {
		l, delay, lost := h.attempt(hostAt(remote.Addr()))
		if err := pause(ctx, delay); err != nil {
			return nil, opError("dial", remote, err)
		}
		if !lost {
			return h.connect(l, remote.Port())
		}
	}
}

func (h *Host) resolve(ctx context.Context, addr string) (netip.AddrPort, error) {
	if remote, err := netip.ParseAddrPort(addr); err == nil {
		return remote, nil
	}
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		return netip.AddrPort{}, err
	}
	found, err := h.LookupHost(ctx, name)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return resolve(net.JoinHostPort(found[0], port))
}

// attempt returns the link that an attempt to connect takes, its duration, and whether it is lost.
func (h *Host) attempt(to int) (l link, delay time.Duration, lost bool) {
	s := h.sw
	s.mu.Lock()
	defer s.mu.Unlock()
	l = link{h.id, cmp.Or(s.misdirected[link{h.id, to}], to)}
	if h.dead && len(h.listeners) > 0 { // a killed server may keep trying for minutes, which only wastes CPU time
		return l, 30 * time.Second, false
	}
	if s.faults[l]&(LosesAll|LosesDialled) != 0 || s.faults[l.reverse()]&LosesAll != 0 {
		return l, synRetry, true
	}
	return l, (s.delayMin + s.delayMax) / 2, false
}

func (h *Host) connect(l link, port uint16) (net.Conn, error) {
	s, remote := h.sw, netip.AddrPortFrom(addressOf(l.to), port)
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.dead {
		return nil, refused(remote)
	}
	up, down := newStream(&s.mu), newStream(&s.mu)
	c, err := s.network.connect(addressOf(h.id), remote, up, down)
	if err == nil {
		s.addWire(&wire{link: l, stream: up, back: down, dialled: true})
		s.addWire(&wire{link: l.reverse(), stream: down, back: up})
	}
	return c, err
}

// Kill closes the process's listeners, resets all connections of its host, and prevents new ones.
func (h *Host) Kill() {
	h.sw.mu.Lock()
	h.dead = true
	listeners := h.listeners
	h.sw.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close() // the process may have closed it
	}
	h.sw.mu.Lock()
	defer h.sw.mu.Unlock()
	h.sw.reset(func(w *wire) bool { return w.from == h.id || w.to == h.id })
}

// pause waits for d, unless ctx is done first. It repeats sleep.For, because check/compat copies this package into
// commits that lack package sleep.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}
