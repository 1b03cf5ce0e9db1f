package main

import (
	"os"
	"strings"
)

const (
	dataDevice = "/dev/vdc"
	dataDir    = "/var/lib/dyno"
	// smallWAL makes a short load leave the WAL and the node's own cache. The scrub is off, because its work depends on
	// the time.
	smallWAL = "wal: {segment_bytes: 4194304, budget_bytes: 16777216, tail_bytes: 1048576, space: allocated}\n" +
		"scrub: {off: true}\n"
)

// environment describes how to run a node that listens on the default ports.
type environment struct {
	name string
	// These are scripts. The script log prints the node's log since its last start.
	prepare, start, stop, log string
	// fallbacks lists the features that the environment may lack.
	fallbacks     []string
	limitedMemory bool
}

// environments returns the plain run, followed by the other environments.
func environments() ([]environment, error) {
	manifest, err := os.ReadFile("dyno.yaml")
	if err != nil {
		return nil, err
	}
	image, err := imageEnvironment(string(manifest))
	overlay := asRoot("overlayfs", script(mountNew("ext4"), "cd "+dataDir, "mkdir lower upper work",
		"mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay "+dataDir, "cd /mnt"), "")
	overlay.fallbacks = []string{"cachestat", "reads with RWF_NOWAIT", "early writeback"}
	cgroup := asRoot("cgroup", mountNew("ext4"), "-p MemoryMax=512M -p CPUQuota=100% -p IOAccounting=yes")
	cgroup.limitedMemory = true
	service := environment{
		name:    "service",
		prepare: script(mountNew("ext4"), "dpkg --configure dyno", appendTo("/etc/dyno/node.yaml", smallWAL)),
		start:   "systemctl enable --now dyno", stop: stopUnit("dyno"), log: unitLog("dyno"),
	}
	return []environment{
		asRoot("plain", mountNew("ext4"), ""), service, image, overlay, asRoot("xfs", mountNew("xfs"), ""), cgroup,
	}, err
}

// asRoot runs the node as root, in a unit that has only the given properties.
func asRoot(name, mount, properties string) environment {
	return environment{
		name: name,
		prepare: script(mount, "cp node.yaml /run", appendTo("/run/node.yaml", smallWAL),
			"dyno format --cluster-id shipped --node-id 1 --data "+dataDir+"/node"),
		start: "systemd-run --unit " + name + " " + properties + " dyno serve --config /run/node.yaml",
		stop:  stopUnit(name), log: unitLog(name),
	}
}

// mountNew mounts an empty file system at dataDir.
func mountNew(kind string) string {
	return script("mkdir -p "+dataDir, "while mountpoint -q "+dataDir+"; do umount "+dataDir+"; done",
		"wipefs --all "+dataDevice, "mkfs."+kind+" -q "+dataDevice, "mount "+dataDevice+" "+dataDir)
}

func stopUnit(name string) string {
	return script("systemctl stop "+name, "! systemctl is-failed "+name)
}

func unitLog(name string) string {
	return script("journalctl --sync",
		"journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show --value -p InvocationID "+name+")")
}

func appendTo(file, text string) string { return "printf %s " + quote(text) + " >>" + file }
func script(lines ...string) string     { return strings.Join(lines, "\n") }
