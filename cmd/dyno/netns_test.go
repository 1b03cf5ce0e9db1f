package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// netLab is a network of nodes, each in its own network namespace. A router in one more namespace connects them, and
// the test and its clients run in the router's namespace:
//
//	node i: 10.213.i.2 <- veth -> 10.213.i.1 :router
//
// The router drops the packets from one node to another with a routing rule, so the loss is one-way, is invisible to
// both ends, and needs only iproute2. The namespaces are named after the process that created them, and are removed
// when the test ends. The next test removes the namespaces that a killed process left behind.
type netLab struct {
	t    *testing.T
	name string // the prefix of the namespaces; the suffix is -0 for the router and -1, -2, … for the nodes
}

const netLabEnv = "DYNO_NETNS_LAB" // set in the process that runs inside the lab

// inNetLab reruns the test t in a child process inside a new lab, and returns nil. In the child process it returns the
// lab. It needs root and iproute2. Without root the test is skipped, unless DYNO_NETNS=required.
func inNetLab(t *testing.T, nodes int) *netLab {
	t.Helper()
	if name := os.Getenv(netLabEnv); name != "" {
		return &netLab{t, name}
	}
	if os.Geteuid() != 0 && os.Getenv("DYNO_NETNS") != "required" {
		t.Skip("network namespaces require root")
	}
	l := newNetLab(t, nodes)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ip", "netns", "exec", l.ns(0), self, "-test.run=^"+t.Name()+"$", "-test.v",
		"-test.count=1")
	cmd.Env = append(os.Environ(), netLabEnv+"="+l.name)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	t.Logf("within %s:\n%s", l.ns(0), out)
	if err != nil {
		t.Fatalf("the test inside the lab: %v", err)
	}
	if !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatal("the test inside the lab did not run")
	}
	return nil
}

func newNetLab(t *testing.T, nodes int) *netLab {
	t.Helper()
	sweepNetLabs(t)
	l := &netLab{t, labName(os.Getpid())}
	t.Cleanup(func() {
		for _, err := range removeNetLab(l.name) {
			t.Error(err)
		}
	})
	l.ip("netns", "add", l.ns(0))
	l.ip("-n", l.ns(0), "link", "set", "lo", "up")
	l.ip("netns", "exec", l.ns(0), "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
	for i := 1; i <= nodes; i++ {
		port := fmt.Sprint("node", i)
		l.ip("netns", "add", l.ns(i))
		l.ip("link", "add", port, "netns", l.ns(0), "type", "veth", "peer", "name", "eth0", "netns", l.ns(i))
		l.ip("-n", l.ns(0), "addr", "add", fmt.Sprintf("10.213.%d.1/24", i), "dev", port)
		l.ip("-n", l.ns(0), "link", "set", port, "up")
		l.ip("-n", l.ns(i), "addr", "add", l.host(i)+"/24", "dev", "eth0")
		l.ip("-n", l.ns(i), "link", "set", "eth0", "up")
		l.ip("-n", l.ns(i), "link", "set", "lo", "up")
		l.ip("-n", l.ns(i), "route", "add", "default", "via", fmt.Sprintf("10.213.%d.1", i))
	}
	return l
}

func (l *netLab) ns(i int) string { return fmt.Sprint(l.name, "-", i) }

// host returns the IP address of a node.
func (l *netLab) host(i int) string { return fmt.Sprintf("10.213.%d.2", i) }

// exec returns the command prefix that runs a program in a node's namespace.
func (l *netLab) exec(i int) []string { return []string{"ip", "netns", "exec", l.ns(i)} }

// lose starts dropping all packets from one node to another. The reverse direction is not affected.
func (l *netLab) lose(from, to int) { l.rule("add", from, to) }

// heal undoes lose.
func (l *netLab) heal(from, to int) { l.rule("del", from, to) }

func (l *netLab) rule(what string, from, to int) {
	l.t.Helper()
	l.ip("-n", l.ns(0), "rule", what, "from", l.host(from), "to", l.host(to), "blackhole")
}

func (l *netLab) ip(args ...string) {
	l.t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		l.t.Fatalf("ip %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

const netnsDir = "/run/netns"

func labName(pid int) string { return fmt.Sprint("dyno-test-", pid) }

// removeNetLab kills the processes in a lab's namespaces and removes the namespaces.
func removeNetLab(name string) (errs []error) {
	list, err := filepath.Glob(filepath.Join(netnsDir, name+"-*"))
	if err != nil {
		return []error{err}
	}
	for _, path := range list {
		ns := filepath.Base(path)
		pids, err := exec.Command("ip", "netns", "pids", ns).Output()
		if err != nil {
			errs = append(errs, fmt.Errorf("processes in %s: %w", ns, err))
		}
		for s := range strings.FieldsSeq(string(pids)) {
			if pid, err := strconv.Atoi(s); err == nil {
				_ = syscall.Kill(pid, syscall.SIGKILL) // the process may already have exited
			}
		}
		if out, err := exec.Command("ip", "netns", "del", ns).CombinedOutput(); err != nil {
			errs = append(errs, fmt.Errorf("ip netns del %s: %w: %s", ns, err, out))
		}
	}
	return errs
}

// sweepNetLabs removes the labs of processes that no longer exist.
func sweepNetLabs(t *testing.T) {
	list, err := filepath.Glob(filepath.Join(netnsDir, labName(0)[:len(labName(0))-1]+"*-0"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range list {
		pid, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(filepath.Base(path), "dyno-test-"), "-0"))
		if err != nil {
			continue
		}
		if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		for _, err := range removeNetLab(labName(pid)) {
			t.Log(err)
		}
	}
}
