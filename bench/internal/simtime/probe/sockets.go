package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// The model's connections have no options, and what an option costs depends on the link. One workload therefore runs
// in real time on loopback, and reads the options from the kernel. It times nothing.

const (
	soBufLock       = 72 // SO_BUF_LOCK of Linux 5.14 says which buffers have a fixed size
	tcpNotsentLowat = 25
)

// slowOptions lists the socket options that make a connection slower.
var slowOptions = []struct {
	name          string
	level, option int
	slow          func(value int) bool
}{
	{"Nagle's algorithm", syscall.IPPROTO_TCP, syscall.TCP_NODELAY, func(v int) bool { return v == 0 }},
	{"TCP_CORK", syscall.IPPROTO_TCP, syscall.TCP_CORK, func(v int) bool { return v != 0 }},
	{"a fixed send buffer", syscall.SOL_SOCKET, soBufLock, func(v int) bool { return v&1 != 0 }},
	{"a fixed receive buffer", syscall.SOL_SOCKET, soBufLock, func(v int) bool { return v&2 != 0 }},
	{"a low TCP_NOTSENT_LOWAT", syscall.IPPROTO_TCP, tcpNotsentLowat, func(v int) bool { return v > 0 && v < 64<<10 }},
}

// inspectSockets replicates three records, and counts the slow options of each kind of connection.
func inspectSockets(*work.Meter) []wire.Figure {
	ports := map[int]string{}
	cl, err := kgo.NewClient(kgo.SeedBrokers(startRealNodes(ports)), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(50*ms), kgo.UnknownTopicRetries(-1), kgo.DisableIdempotentWrite())
	must(err)
	t := topic{name: "sockets", leaders: spread(1)}
	await(func() bool { // a busy machine can make any attempt time out
		_, _ = kadm.NewClient(cl).CreateTopic(context.Background(), nodeCount, nodeCount, nil, t.name)
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		return cl.ProduceSync(ctx, t.record(0, 8), t.record(1, 8), t.record(2, 8)).FirstErr() == nil
	})
	files, err := os.ReadDir("/proc/self/fd")
	must(err)
	found, kinds := map[string]float64{}, map[string]bool{}
	for _, f := range files {
		fd, _ := strconv.Atoi(f.Name()) // each name is a number
		kind := kindOfConnection(fd, ports)
		for _, o := range slowOptions {
			v, err := syscall.GetsockoptInt(fd, o.level, o.option)
			if kind != "" && errors.Is(err, syscall.ENOPROTOOPT) {
				must(fmt.Errorf("the kernel does not report %s", o.name))
			}
			kinds[kind] = true
			if kind != "" && err == nil && o.slow(v) {
				found[fmt.Sprintf("the %s, which have %s", kind, o.name)] = 1
			}
		}
	}
	if !kinds[accepted+"clients"] || !kinds[accepted+"peers"] || !kinds[dialled+"peers"] {
		must(errors.New("the connections of the nodes were not found"))
	}
	return []wire.Figure{
		workFigure("connections", wire.SlowOptions, found, 1, wire.ThresholdOf(wire.SlowOptions, wire.Steady, 1))}
}

// startRealNodes returns the address of a broker, and notes in ports who connects to each port. The loopback address is
// derived from the process id, so no other probe can take a port before a node listens on it.
func startRealNodes(ports map[int]string) (broker string) {
	pid := os.Getpid()
	ip := net.IPv4(127, byte(64+pid>>16), byte(pid>>8), byte(pid))
	var reserved []net.Listener
	reserve := func(user string) string {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ip})
		must(err)
		reserved, ports[l.Addr().(*net.TCPAddr).Port] = append(reserved, l), user
		return l.Addr().String()
	}
	var configs []engine.Config
	var peers []engine.Peer
	for id := range ids.NodeID(nodeCount) {
		c := engine.Config{DataDir: "data", FS: vfs.NewMem(1), WAL: tinyWAL, Log: slog.New(slog.DiscardHandler),
			KafkaAddr: reserve("clients"), RaftAddr: reserve("peers"), AdminAddr: reserve("operators")}
		must(engine.Format(c.FS, c.DataDir, "sockets", id+1))
		configs = append(configs, c)
		peers = append(peers, engine.Peer{Node: id + 1, Raft: c.RaftAddr})
	}
	for _, l := range reserved {
		must(l.Close())
	}
	var starts sync.WaitGroup
	for _, c := range configs {
		c.Peers = peers
		starts.Go(func() { must((&node{cfg: c}).start()) })
	}
	starts.Wait()
	return configs[0].KafkaAddr
}

const accepted, dialled = "accepted connections of ", "dialled connections of "

// kindOfConnection returns "" unless the file descriptor is a connection with one of the ports at either end.
func kindOfConnection(fd int, ports map[int]string) string {
	local, localErr := syscall.Getsockname(fd)
	remote, remoteErr := syscall.Getpeername(fd)
	here, isIPv4 := local.(*syscall.SockaddrInet4)
	if errors.Join(localErr, remoteErr) != nil || !isIPv4 {
		return ""
	}
	there := remote.(*syscall.SockaddrInet4)
	if here.Addr[1] == 0 { // the kernel dials from 127.0.0.1
		return dialled + ports[there.Port]
	}
	return accepted + ports[here.Port]
}
