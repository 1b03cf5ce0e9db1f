package machine

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Environment is where and under what conditions a run was taken. Fields that
// the machine does not tell are empty, never guessed.
type Environment struct {
	// Fingerprint names the machine: a hash of Facts. Equal fingerprints with
	// similar Probes may be compared.
	Fingerprint string    `json:"fingerprint"`
	Facts       Facts     `json:"facts"`
	Go          GoFacts   `json:"go"`
	Probes      Probes    `json:"probes"`
	Before      Pressures `json:"before"`
	After       Pressures `json:"after"`
}

// Facts stay the same from run to run on one machine.
type Facts struct {
	Kernel       string `json:"kernel"`
	Arch         string `json:"arch"`
	CPU          string `json:"cpu"`
	Cores        int    `json:"cores"`
	MemoryMiB    int64  `json:"memory_mib"` // rounded to 64 MiB
	Virtual      bool   `json:"virtual"`    // the CPU reports a hypervisor
	Filesystem   string `json:"filesystem"` // of the data directory
	MountOptions string `json:"mount_options"`
	WriteCache   string `json:"write_cache"` // of its block device: "write back", "write through"
	Scheduler    string `json:"scheduler"`
	Rotational   string `json:"rotational"`
	Governor     string `json:"governor"`
	ClockSource  string `json:"clock_source"`
}

// GoFacts describe the toolchain and its settings for the measured processes.
type GoFacts struct {
	Version    string `json:"version"`
	GOMAXPROCS int    `json:"gomaxprocs"`
	GOGC       string `json:"gogc"`
	GOMEMLIMIT string `json:"gomemlimit"`
}

// Pressures say how busy the machine was at one moment: PSI "some" averages over
// 10 s in percent, and CPU time counters since boot in clock ticks.
type Pressures struct {
	CPUSome10    float64 `json:"cpu_some_avg10"`
	IOSome10     float64 `json:"io_some_avg10"`
	MemorySome10 float64 `json:"memory_some_avg10"`
	Load1        float64 `json:"load1"`
	StealTicks   uint64  `json:"steal_ticks"`
	IdleTicks    uint64  `json:"idle_ticks"` // waiting for a disk included
	TotalTicks   uint64  `json:"total_ticks"`
}

// TicksPerSecond is USER_HZ, 100 on every Linux port Go supports (proc_stat(5)).
const TicksPerSecond = 100

// StealShare is the share of CPU time the hypervisor took between two moments.
func (e *Environment) StealShare() float64 {
	total := e.After.TotalTicks - e.Before.TotalTicks
	if total == 0 || e.After.TotalTicks < e.Before.TotalTicks {
		return 0
	}
	return float64(e.After.StealTicks-e.Before.StealTicks) / float64(total)
}

// Capture describes the machine and the file system dir lies on. It reads /proc
// and /sys only; probes are a separate step because they cost time. Nothing it
// returns names the host or a path.
func Capture(dir string) (Environment, error) {
	var env Environment
	fs, err := filesystemOf(dir)
	if err != nil {
		return env, fmt.Errorf("capture environment: %w", err)
	}
	env.Facts = Facts{
		Kernel: line("/proc/sys/kernel/osrelease"), Arch: runtime.GOARCH,
		CPU: cmp.Or(cpuField("model name"), cpuField("CPU part")), Cores: runtime.NumCPU(),
		MemoryMiB: memoryMiB(), Virtual: strings.Contains(cpuField("flags"), "hypervisor"),
		Filesystem: fs.kind, MountOptions: fs.options,
		WriteCache: fs.queue("write_cache"), Scheduler: chosen(fs.queue("scheduler")),
		Rotational:  fs.queue("rotational"),
		Governor:    line("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"),
		ClockSource: line("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
	}
	env.Go = GoFacts{
		Version: runtime.Version(), GOMAXPROCS: runtime.GOMAXPROCS(0),
		GOGC: cmp.Or(os.Getenv("GOGC"), "100"), GOMEMLIMIT: cmp.Or(os.Getenv("GOMEMLIMIT"), "off"),
	}
	env.Fingerprint = env.Facts.Fingerprint()
	env.Before = ReadPressures()
	env.After = env.Before
	return env, nil
}

// Fingerprint is the same for the same facts.
func (f Facts) Fingerprint() string {
	raw, err := json.Marshal(f)
	if err != nil {
		panic(fmt.Sprintf("BUG: facts do not encode: %v", err))
	}
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:6])
}

// Cautions lists why two results of equal fingerprints should still be compared
// with care: probes that differ by more than half, another toolchain.
func (e *Environment) Cautions(other *Environment) []string {
	var out []string
	if e.Go != other.Go {
		out = append(out, fmt.Sprintf("Go settings differ: %v then, %v now", other.Go, e.Go))
	}
	for _, p := range [][3]any{
		{"4 KiB fdatasync on written space", other.Probes.SyncWrittenNs, e.Probes.SyncWrittenNs},
		{"loopback round trip", other.Probes.LoopbackNs, e.Probes.LoopbackNs},
		{"CPU loop", other.Probes.CPULoopNs, e.Probes.CPULoopNs},
	} {
		then, now := p[1].(float64), p[2].(float64)
		if then > 0 && now > 0 && (now/then > 1.5 || then/now > 1.5) {
			out = append(out, fmt.Sprintf("%s took %.0f ns then, %.0f ns now", p[0], then, now))
		}
	}
	return out
}

// ReadPressures reads the machine's business now; zeros where it does not tell.
func ReadPressures() Pressures {
	p := Pressures{CPUSome10: PSI("cpu", "avg10"), IOSome10: PSI("io", "avg10"), MemorySome10: PSI("memory", "avg10")}
	if f := strings.Fields(line("/proc/loadavg")); len(f) > 0 {
		p.Load1, _ = strconv.ParseFloat(f[0], 64)
	}
	fields := strings.Fields(line("/proc/stat"))
	for i := 1; i < len(fields) && i <= 8; i++ { // user … steal; guest is inside user
		v, _ := strconv.ParseUint(fields[i], 10, 64)
		p.TotalTicks += v
		switch i {
		case 4, 5: // idle, iowait
			p.IdleTicks += v
		case 8:
			p.StealTicks = v
		}
	}
	return p
}

// PSI is a figure from the line "some" of the pressure file of cpu, io or memory
// (Documentation/accounting/psi.rst), 0 where the kernel has none.
func PSI(of, figure string) float64 {
	_, rest, _ := strings.Cut(line("/proc/pressure/"+of), figure+"=")
	word, _, _ := strings.Cut(rest, " ")
	v, _ := strconv.ParseFloat(word, 64)
	return v
}

func cpuField(name string) string {
	raw, _ := os.ReadFile("/proc/cpuinfo")
	for _, l := range strings.Split(string(raw), "\n") {
		if key, value, ok := strings.Cut(l, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// line is the first line of a small file, "" if it cannot be read.
func line(path string) string {
	raw, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	first, _, _ := strings.Cut(string(raw), "\n")
	return strings.TrimSpace(first)
}

// chosen picks the active word of "none [mq-deadline] kyber".
func chosen(s string) string {
	if _, rest, ok := strings.Cut(s, "["); ok {
		word, _, _ := strings.Cut(rest, "]")
		return word
	}
	return s
}

// filesystem is what is known of the file system a directory lies on.
type filesystem struct {
	kind, options string
	sys           string // its block device below /sys, "" if there is none
}

func filesystemOf(dir string) (filesystem, error) {
	var fs filesystem
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return fs, fmt.Errorf("stat data directory: %w", err)
	}
	device := fmt.Sprintf("%d:%d", unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)))
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return fs, err
	}
	// The last line of a device wins: it is the mount on top.
	for line := range strings.Lines(string(mounts)) {
		if kind, options, ok := mountLine(line, device); ok {
			fs.kind, fs.options = kind, options
		}
	}
	fs.sys = blockDevice(device)
	return fs, nil
}

// mountLine reads one line of mountinfo (proc_pid_mountinfo(5)):
// "36 35 98:0 /sub /mnt rw,noatime master:1 - ext4 /dev/sda1 rw,errors=continue".
func mountLine(text, device string) (kind, options string, ok bool) {
	left, right, found := strings.Cut(text, " - ")
	head, tail := strings.Fields(left), strings.Fields(right)
	if !found || len(head) < 6 || len(tail) < 3 || head[2] != device {
		return "", "", false
	}
	var kept []string
	for _, option := range strings.Split(head[5]+","+tail[2], ",") {
		if key, value, has := strings.Cut(option, "="); has && strings.Contains(value, "/") {
			option = key + "=…" // paths of overlay layers are nobody's business
		}
		if !slices.Contains(kept, option) {
			kept = append(kept, option)
		}
	}
	return tail[0], strings.Join(kept, ","), true
}

// blockDevice finds the whole disk of a device number; a partition's queue is
// that of the disk above it.
func blockDevice(device string) string {
	path, err := filepath.EvalSymlinks("/sys/dev/block/" + device)
	if err != nil {
		return ""
	}
	if _, err := os.Stat(filepath.Join(path, "partition")); err == nil {
		path = filepath.Dir(path)
	}
	return path
}

func (fs filesystem) queue(name string) string {
	if fs.sys == "" {
		return ""
	}
	return line(filepath.Join(fs.sys, "queue", name))
}

// DiskWritten is how many bytes the block device under dir has written since
// boot; ok is false where no device tells.
func DiskWritten(dir string) (bytes uint64, ok bool) { return diskBytes(dir, 6) }

// DiskRead is the same for the bytes that the device has read.
func DiskRead(dir string) (bytes uint64, ok bool) { return diskBytes(dir, 2) }

// diskBytes reads a count of sectors from a field of the device's statistics.
func diskBytes(dir string, field int) (bytes uint64, ok bool) {
	fs, err := filesystemOf(dir)
	if err != nil || fs.sys == "" {
		return 0, false
	}
	fields := strings.Fields(line(filepath.Join(fs.sys, "stat")))
	if len(fields) <= field {
		return 0, false
	}
	var sectors uint64
	if _, err := fmt.Sscan(fields[field], &sectors); err != nil {
		return 0, false
	}
	return sectors * 512, true // Documentation/block/stat: always 512-byte units
}
