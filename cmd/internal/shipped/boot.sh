#!/bin/sh
# Boots a virtual machine that runs the suite; `go doc ./cmd/internal/shipped` describes it.
#
#	cmd/internal/shipped/boot.sh PACKAGE [ENVIRONMENT...]
#
# ACCEL=kvm is faster than the default, software emulation. The machine has no network.
set -eu
package=${1:?usage: cmd/internal/shipped/boot.sh PACKAGE [ENVIRONMENT...]}
shift
[ "$(id -u)" = 0 ] || { echo "creating the Debian system needs root" >&2; exit 1; }
for program in qemu-system-x86_64 mmdebstrap mkfs.ext4; do
	command -v $program >/dev/null || { echo "$program is not installed" >&2; exit 1; }
done
cache=.cache/shipped
recipe=$(cat cmd/internal/shipped/debian.sh packaging/kubernetes/Dockerfile | cksum)
debian=$cache/debian-${recipe%% *}
mkdir -p $cache
[ -d "$debian" ] || cmd/internal/shipped/debian.sh "$debian"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' INT TERM

mkdir -p "$work/files/package"
cp "$package" "$work/files/package"
cp packaging/node.yaml packaging/kubernetes/Dockerfile packaging/kubernetes/dyno.yaml "$work/files"
CGO_ENABLED=0 GOARCH=amd64 "${GO:-go}" build -trimpath -o "$work/files/shipped" ./cmd/internal/shipped
cat >"$work/files/run" <<END
cd /mnt && exec >/dev/ttyS1 2>&1 && ./shipped -this-machine-is-disposable $*
END
mkfs.ext4 -q -d "$work/files" "$work/files.img" 256M >/dev/null
truncate -s 8G "$work/data.img"

# If each emulated core has its own thread, a core can run stale code while the kernel patches itself, and panic.
accel=${ACCEL:-tcg,thread=single}
disk=format=raw,if=virtio,cache=unsafe
timeout --foreground 1h qemu-system-x86_64 -accel "$accel" -cpu Westmere -smp 2 -m 3G -nic none -no-reboot \
	-display none -serial file:$cache/console.txt -serial stdio -kernel "$debian/vmlinuz" -initrd "$debian/initrd.img" \
	-drive "file=$debian/root.img,$disk,snapshot=on" -drive "file=$work/files.img,$disk" \
	-drive "file=$work/data.img,$disk" \
	-append "root=/dev/vda rw console=ttyS0 panic=-1 no_timer_check mitigations=off \
systemd.default_timeout_start_sec=600 systemd.run=\"/bin/sh -c 'mount /dev/vdb /mnt && sh /mnt/run'\"" \
	</dev/null | tee "$work/output"
grep -q '^PASS' "$work/output" || { echo "the suite has failed; $cache/console.txt has the console" >&2; exit 1; }
