package limitednet

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// routerNice lets the router deliver on time while the brokers and the load generator keep the CPUs busy.
	routerNice = -15
	idleWait   = time.Hour
	readsMax   = 16 // the packets that the router reads from one host before it delivers again
)

// router moves the packets between the TUN devices of the hosts.
type router struct {
	links   *links
	devices []int
	quit    [2]int // a pipe, whose write end stop closes
	done    chan error

	// Only the router's goroutine uses these fields.
	begun  time.Time
	routes [][]packet // the packets under way, in order, for each pair of a sender and a receiver
	buffer [packetBytes]byte
}

type packet struct {
	arrival time.Duration
	data    []byte
}

func startRouter(l *links, devices []int) (*router, error) {
	r := &router{links: l, devices: devices, done: make(chan error, 1), begun: time.Now(),
		routes: make([][]packet, len(devices)*len(devices))}
	if err := unix.Pipe2(r.quit[:], unix.O_CLOEXEC); err != nil {
		return nil, fmt.Errorf("create a pipe: %w", err)
	}
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		thread := unix.Gettid()
		if inverted, err := unix.Getpriority(unix.PRIO_PROCESS, thread); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, thread, routerNice) // The router also works without the priority.
			defer func() { _ = unix.Setpriority(unix.PRIO_PROCESS, thread, 20-inverted) }()
		}
		r.done <- r.run()
	}()
	return r, nil
}

func (r *router) stop() error {
	return errors.Join(unix.Close(r.quit[1]), <-r.done, unix.Close(r.quit[0]))
}

// run routes until stop is called. It waits in ppoll, because Go's timers can be a millisecond late.
func (r *router) run() error {
	var polled []unix.PollFd
	for _, device := range r.devices {
		polled = append(polled, unix.PollFd{Fd: int32(device), Events: unix.POLLIN})
	}
	polled = append(polled, unix.PollFd{Fd: int32(r.quit[0]), Events: unix.POLLIN})
	for polled[len(r.devices)].Revents == 0 {
		next := r.deliver()
		wait := unix.NsecToTimespec(int64(max(next-time.Since(r.begun), 0)))
		if _, err := unix.Ppoll(polled, &wait, nil); err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for packets: %w", err)
		}
		for host := range r.devices {
			if polled[host].Revents == 0 {
				continue
			}
			if err := r.receive(host); err != nil {
				return fmt.Errorf("read a packet of host %d: %w", host, err)
			}
		}
	}
	return nil
}

// receive reads the packets that a host has sent. It drops packets that are not addressed to a host.
func (r *router) receive(from int) error {
	const headerBytes, destination = 20, 16 // of an IPv4 packet
	for range readsMax {
		n, err := unix.Read(r.devices[from], r.buffer[:])
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
			break
		} else if err != nil {
			return err
		}
		data := r.buffer[:n]
		if n < headerBytes || data[0]>>4 != 4 || [3]byte(data[destination:]) != subnet {
			continue
		}
		to := int(data[destination+3]) - 1
		if to < 0 || to >= len(r.devices) {
			continue
		}
		if arrival, ok := r.links.send(time.Since(r.begun), from, to, n); ok {
			route := &r.routes[from*len(r.devices)+to]
			*route = append(*route, packet{arrival, bytes.Clone(data)})
		}
	}
	return nil
}

// deliver passes the packets that have arrived to their hosts, and returns the time of the next arrival.
func (r *router) deliver() (next time.Duration) {
	now := time.Since(r.begun)
	next = now + idleWait
	for i, route := range r.routes {
		for ; len(route) > 0 && route[0].arrival <= now; route = route[1:] {
			_, _ = unix.Write(r.devices[i%len(r.devices)], route[0].data) // A packet that the host refuses is lost.
		}
		r.routes[i] = route
		if len(route) > 0 {
			next = min(next, route[0].arrival)
		}
	}
	return next
}
