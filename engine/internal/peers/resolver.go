package peers

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A name lookup can take much longer than an attempt to connect may: 5 s for each name server that is silent. So a
// lookup outlives the attempt that has started it, and attempts use the last known addresses meanwhile. An outdated
// address is harmless, because the greeting shows who has answered.

const (
	// lookupTimeout suffices for three name servers that are asked twice each.
	lookupTimeout = 35 * time.Second
	// freshWait is how long after the start of a lookup attempts wait for it, although they have earlier addresses.
	freshWait = 200 * time.Millisecond
	// nameMemory is how long a name is kept after its last lookup, if other names appear.
	nameMemory = 24 * time.Hour
)

// nameService is a Network that also looks up host names.
type nameService interface {
	Network
	LookupHost(ctx context.Context, name string) ([]string, error)
}

// resolver is a Network that looks up names in the background. It has at most one goroutine for each name.
type resolver struct {
	nameService
	ctx     context.Context
	cancel  context.CancelFunc
	lookups sync.WaitGroup

	mu    sync.Mutex // guards the map and its values
	names map[string]*hostName
}

type hostName struct {
	addresses []string      // the last answer
	preferred string        // the address of the last connection
	err       error         // of the last lookup
	began     time.Time     // of the last lookup
	done      chan struct{} // closed when the running lookup ends; nil if none runs
}

func newResolver(names nameService) *resolver {
	r := &resolver{nameService: names, names: map[string]*hostName{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close ends the lookups and waits for them. The receiver may be nil.
func (r *resolver) Close() {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.lookups.Wait()
}

// Dial implements Network. The addresses of a name share the time of the attempt.
func (r *resolver) Dial(ctx context.Context, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr) // the network reports an invalid address
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return r.nameService.Dial(ctx, addr)
	}
	addresses, err := r.resolve(ctx, host)
	for i, ip := range addresses {
		c, dialErr := r.dialWithShare(ctx, net.JoinHostPort(ip, port), len(addresses)-i)
		if dialErr == nil {
			r.prefer(host, ip)
			return c, nil
		}
		err = cmp.Or(err, dialErr)
	}
	return nil, err
}

// prefer makes later attempts begin with an address that has worked, so that a silent address takes none of their time.
func (r *resolver) prefer(host, ip string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.names[host]; n != nil {
		n.preferred = ip
	}
}

func (r *resolver) dialWithShare(ctx context.Context, addr string, addressesLeft int) (net.Conn, error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/time.Duration(addressesLeft))
		defer cancel()
	}
	return r.nameService.Dial(ctx, addr)
}

// resolve returns the last known addresses of a host, and the error of its last lookup. At least one of them is set.
func (r *resolver) resolve(ctx context.Context, host string) ([]string, error) {
	r.mu.Lock()
	if r.ctx.Err() != nil {
		r.mu.Unlock()
		return nil, net.ErrClosed
	}
	n := r.startLookup(host)
	done := n.done
	var useEarlier <-chan time.Time
	if len(n.addresses) > 0 {
		useEarlier = time.After(freshWait - time.Since(n.began))
	}
	r.mu.Unlock()

	select {
	case <-done:
	case <-useEarlier:
	case <-ctx.Done():
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if len(n.addresses) == 0 && n.err == nil {
		return nil, &net.DNSError{Err: "the name server has not answered yet", Name: host, IsTimeout: true}
	}
	first := max(0, slices.Index(n.addresses, n.preferred))
	return slices.Concat(n.addresses[first:], n.addresses[:first]), n.err
}

// startLookup starts the lookup of a host, unless one is running. The caller holds mu.
func (r *resolver) startLookup(host string) *hostName {
	n := r.names[host]
	if n == nil {
		maps.DeleteFunc(r.names, func(_ string, old *hostName) bool { return time.Since(old.began) > nameMemory })
		n = &hostName{}
		r.names[host] = n
	}
	if n.done == nil {
		n.began, n.done = time.Now(), make(chan struct{})
		r.lookups.Go(func() { r.lookUp(host, n) })
	}
	return n
}

func (r *resolver) lookUp(host string, n *hostName) {
	ctx, cancel := context.WithTimeout(r.ctx, lookupTimeout)
	defer cancel()
	addresses, err := r.LookupHost(ctx, host)
	r.mu.Lock()
	defer r.mu.Unlock()
	if dns, ok := errors.AsType[*net.DNSError](err); err == nil || ok && dns.IsNotFound {
		n.addresses = addresses
	}
	n.err = err
	close(n.done)
	n.done = nil
}
