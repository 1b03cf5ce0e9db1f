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

	"dyno/bench/internal/limiteddisk"

	"golang.org/x/sys/unix"
)

// Environment describes the machine and the conditions of a run. A field is empty if the machine does not report its
// value.
type Environment struct {
	// Fingerprint is a hash of the Facts field and identifies the machine. Two results are comparable if they have the
	// same fingerprint and similar values in the Probes field.
	Fingerprint string    `json:"fingerprint"`
	Facts       Facts     `json:"facts"`
	Go          GoFacts   `json:"go"`
	Probes      Probes    `json:"probes"`
	Before      Pressures `json:"before"`
	After       Pressures `json:"after"`
}

// Facts are the properties of a machine that do not change between runs.
type Facts struct {
	Kernel       string `json:"kernel"`
	Arch         string `json:"arch"`
	CPU          string `json:"cpu"`
	Cores        int    `json:"cores"`
	MemoryMiB    int64  `json:"memory_mib"` // rounded to 64 MiB
	Virtual      bool   `json:"virtual"`    // the CPU reports a hypervisor
	Filesystem   string `json:"filesystem"` // file system type of the data directory
	MountOptions string `json:"mount_options"`
	WriteCache   string `json:"write_cache"` // mode of the block device: "write back" or "write through"
	Scheduler    string `json:"scheduler"`
	Rotational   string `json:"rotational"`
	Governor     string `json:"governor"`
	ClockSource  string `json:"clock_source"`
	// Disk holds the limits of each broker's own disk, if the brokers have such disks. Results with different limits
	// therefore have different fingerprints.
	Disk string `json:"disk,omitempty"`
}

// GoFacts describe the toolchain and its settings for the measured processes.
type GoFacts struct {
	Version    string `json:"version"`
	GOMAXPROCS int    `json:"gomaxprocs"`
	GOGC       string `json:"gogc"`
	GOMEMLIMIT string `json:"gomemlimit"`
}

// Pressures is a snapshot of the machine's load. It holds the 10-second "some" averages of Linux's pressure stall
// information (PSI), in percent. It also holds the CPU time counters since boot, in clock ticks.
type Pressures struct {
	CPUSome10    float64 `json:"cpu_some_avg10"`
	IOSome10     float64 `json:"io_some_avg10"`
	MemorySome10 float64 `json:"memory_some_avg10"`
	Load1        float64 `json:"load1"`
	StealTicks   uint64  `json:"steal_ticks"`
	IdleTicks    uint64  `json:"idle_ticks"` // includes iowait
	TotalTicks   uint64  `json:"total_ticks"`
}

// TicksPerSecond is USER_HZ, 100 on every Linux port Go supports (proc_stat(5)).
const TicksPerSecond = 100

// StealShare returns the share of CPU time that the hypervisor stole between Before and After.
func (e *Environment) StealShare() float64 {
	total := e.After.TotalTicks - e.Before.TotalTicks
	if total == 0 || e.After.TotalTicks < e.Before.TotalTicks {
		return 0
	}
	return float64(e.After.StealTicks-e.Before.StealTicks) / float64(total)
}

// Capture describes the machine and the file system that contains dir. It only reads /proc and /sys. Capture does not
// call Probe, because Probe is slow. The result contains no host name or path.
func Capture(dir string) (Environment, error) {
	var env Environment
	fs, err := filesystemOf(dir)
	if err != nil {
		return env, fmt.Errorf("could not describe the machine: %w", err)
	}
	env.Facts = Facts{
		Kernel: readLine("/proc/sys/kernel/osrelease"), Arch: runtime.GOARCH,
		CPU: cmp.Or(cpuField("model name"), cpuField("CPU part")), Cores: runtime.NumCPU(),
		MemoryMiB: memoryMiB(), Virtual: strings.Contains(cpuField("flags"), "hypervisor"),
		Filesystem: fs.kind, MountOptions: fs.options,
		WriteCache: fs.queue("write_cache"), Scheduler: activeOption(fs.queue("scheduler")),
		Rotational:  fs.queue("rotational"),
		Governor:    readLine("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"),
		ClockSource: readLine("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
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

// Fingerprint returns a short hash of the facts.
func (f Facts) Fingerprint() string {
	raw, err := json.Marshal(f)
	if err != nil {
		panic(fmt.Sprintf("BUG: encode machine facts: %v", err))
	}
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:6])
}

// Cautions lists reasons for caution when comparing two results from machines with the same fingerprint. It reports
// different Go settings, and each machine speed probe whose two times differ by more than a factor of 1.5.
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
		measured := then > 0 && now > 0
		if measured && (now/then > 1.5 || then/now > 1.5) {
			out = append(out, fmt.Sprintf("%s took %.0f ns then, %.0f ns now", p[0], then, now))
		}
	}
	return out
}

// ReadPressures returns the machine's current load. Values that the kernel does not report are zero.
func ReadPressures() Pressures {
	p := Pressures{CPUSome10: PSI("cpu", "avg10"), IOSome10: PSI("io", "avg10"), MemorySome10: PSI("memory", "avg10")}
	if f := strings.Fields(readLine("/proc/loadavg")); len(f) > 0 {
		p.Load1, _ = strconv.ParseFloat(f[0], 64)
	}
	fields := strings.Fields(readLine("/proc/stat"))
	for i := 1; i < len(fields) && i <= 8; i++ { // columns "user" through "steal"; "user" includes guest time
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

// PSI returns a value from the "some" line of the pressure file for cpu, io or memory
// (Documentation/accounting/psi.rst). It returns 0 if the kernel has no such file.
func PSI(of, figure string) float64 {
	_, rest, _ := strings.Cut(readLine("/proc/pressure/"+of), figure+"=")
	word, _, _ := strings.Cut(rest, " ")
	v, _ := strconv.ParseFloat(word, 64)
	return v
}

func cpuField(name string) string {
	raw, _ := os.ReadFile("/proc/cpuinfo")
	for l := range strings.SplitSeq(string(raw), "\n") {
		if key, value, ok := strings.Cut(l, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// readLine returns the first line of a small file, or "" if the file cannot be read.
func readLine(path string) string {
	raw, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	first, _, _ := strings.Cut(string(raw), "\n")
	return strings.TrimSpace(first)
}

// activeOption returns the bracketed word of a list such as "none [mq-deadline] kyber".
func activeOption(s string) string {
	if _, rest, ok := strings.Cut(s, "["); ok {
		word, _, _ := strings.Cut(rest, "]")
		return word
	}
	return s
}

// filesystem describes the file system that contains a directory.
type filesystem struct {
	kind, options string
	sys           string // sysfs path of the block device, or "" if there is none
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
	// If a device is listed several times, the last line is the topmost mount.
	for line := range strings.Lines(string(mounts)) {
		if kind, options, ok := mountLine(line, device); ok {
			fs.kind, fs.options = kind, options
		}
	}
	fs.sys = blockDevice(device)
	return fs, nil
}

// mountLine parses one line of mountinfo (proc_pid_mountinfo(5)), such as "36 35 98:0 /sub /mnt rw,noatime master:1 -
// ext4 /dev/sda1 rw,errors=continue".
func mountLine(text, device string) (kind, options string, ok bool) {
	left, right, found := strings.Cut(text, " - ")
	head, tail := strings.Fields(left), strings.Fields(right)
	wellFormed := found && len(head) >= 6 && len(tail) >= 3
	if !wellFormed || head[2] != device {
		return "", "", false
	}
	var kept []string
	for option := range strings.SplitSeq(head[5]+","+tail[2], ",") {
		if key, value, has := strings.Cut(option, "="); has && strings.Contains(value, "/") {
			option = key + "=…" // results are public, so omit paths such as those of overlay layers
		}
		if !slices.Contains(kept, option) {
			kept = append(kept, option)
		}
	}
	return tail[0], strings.Join(kept, ","), true
}

// blockDevice returns the sysfs path of the disk with the given device number. For a partition it returns the parent
// disk, which has the queue settings.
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
	return readLine(filepath.Join(fs.sys, "queue", name))
}

// DiskWritten returns the number of bytes written since boot to the block device under dir. ok is false if the device
// reports no statistics. If brokers have disks of their own in dir, it returns the sum of these disks.
func DiskWritten(dir string) (bytes uint64, ok bool) { return diskBytes(dir, fieldWritten) }

// DiskRead is like DiskWritten, but returns the number of bytes read.
func DiskRead(dir string) (bytes uint64, ok bool) { return diskBytes(dir, fieldRead) }

const fieldRead, fieldWritten = 2, 6

// diskBytes reads a sector count from the given field of the device's statistics and converts it to bytes.
func diskBytes(dir string, field int) (bytes uint64, ok bool) {
	mounts := limiteddisk.MountsBelow(dir)
	if len(mounts) == 0 {
		return deviceBytes(dir, field)
	}
	for _, m := range mounts {
		n, _ := deviceBytes(m.Dir, field) // A loop device always has statistics.
		bytes += n
	}
	return bytes, true
}

func deviceBytes(dir string, field int) (bytes uint64, ok bool) {
	fs, err := filesystemOf(dir)
	if err != nil || fs.sys == "" {
		return 0, false
	}
	fields := strings.Fields(readLine(filepath.Join(fs.sys, "stat")))
	if len(fields) <= field {
		return 0, false
	}
	var sectors uint64
	if _, err := fmt.Sscan(fields[field], &sectors); err != nil {
		return 0, false
	}
	return sectors * 512, true // Documentation/block/stat: always 512-byte units
}
