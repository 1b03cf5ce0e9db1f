#!/bin/sh
# Creates the Debian system that the virtual machine boots. It needs root and mmdebstrap.
#
#	cmd/internal/shipped/debian.sh DIR
#
# The release is that of the Dockerfile's base image. The system's /base.tar stands in for that image, so no registry
# is needed. DIR receives the kernel, its initrd and the root file system.
set -eu
dir=${1:?usage: cmd/internal/shipped/debian.sh DIR}
release=$(sed -n 's/^FROM debian:\([a-z]*\).*/\1/p' packaging/kubernetes/Dockerfile)
kernel=linux-image-6.12-cloud-amd64 # the release's default kernel has no cachestat(2)

staging=$(mktemp -d)
trap 'rm -rf --one-file-system "$staging"' EXIT
chmod 755 "$staging" # apt downloads as another user
mmdebstrap --variant=apt --include=ca-certificates --dpkgopt=force-unsafe-io \
	--dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
	--customize-hook='tar -C "$1" -cf "$1/base.tar" --one-file-system --exclude=./base.tar --exclude="./dev/*" \
		--exclude="./var/cache/apt/*" --exclude="./var/lib/apt/lists/*" --exclude=./etc/apt/sources.list .' \
	--customize-hook="chroot \"\$1\" apt-get install --yes --no-install-recommends \
		systemd-sysv dbus udev adduser xfsprogs e2fsprogs podman crun catatonit zstd $kernel" \
	"$release" "$staging/root"
mkdir -p "$dir.new"
cp "$staging/root/vmlinuz" "$staging/root/initrd.img" "$dir.new"
mkfs.ext4 -q -F -d "$staging/root" "$dir.new/root.img" 4G
mv "$dir.new" "$dir"
