#!/bin/sh
# Builds the archives and Debian packages of the current commit in bin/package. `make package` runs this script.
# The output is reproducible for the same commit, tags and Go version. TARGETS selects the platforms. MAINTAINER
# ("Name <address>") overrides the package maintainer, which defaults to the committer.
set -eu
umask 022
cd "$(dirname "$0")/.."

go=${GO:-go}
targets=${TARGETS:-linux/amd64 linux/arm64 darwin/amd64 darwin/arm64}
nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0
out=$PWD/bin/package
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [ "$(uname -s)" != Linux ]; then
	echo "packaging requires Linux, because it runs the Linux binary to generate the man pages" >&2
	exit 1
fi

# Build from a fresh clone, so that uncommitted changes are excluded and Go can read the commit and its tag.
commit=$(git rev-parse --verify HEAD)
git clone --quiet --shared --no-checkout . "$work/source"
git -C "$work/source" checkout --quiet --detach "$commit"
SOURCE_DATE_EPOCH=$(git show --no-show-signature --no-patch --format=%ct "$commit")
export SOURCE_DATE_EPOCH

build() { # OS ARCH
	mkdir -p "$work/$1-$2/bin"
	(cd "$work/source" && env GOFLAGS= GOWORK=off GOEXPERIMENT= GOAMD64=v1 GOARM64=v8.0 CGO_ENABLED=0 GOOS="$1" GOARCH="$2" \
		"$go" build -trimpath -buildvcs=true -ldflags='-s -w' -o "$work/$1-$2/bin/dyno" ./cmd/dyno)
}

archive() { # OS ARCH
	name=dyno-$version-$1-$2
	# Omit directory entries: extracting them into /usr/local would change the owner and mode of existing directories.
	(cd "$work/$1-$2" && find . ! -type d) | LC_ALL=C sort >"$work/files"
	tar --create --file="$work/archive.tar" --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --no-recursion \
		--transform="s,^\.,$name," --directory="$work/$1-$2" --files-from="$work/files"
	gzip --no-name -9 <"$work/archive.tar" >"$out/$name.tar.gz"
}

debian() { # ARCH
	mkdir "$work/deb-$1"
	cp -R "$work/linux-$1/." packaged "$work/deb-$1"
	(
		cd "$work/deb-$1"
		gzip --no-name -9 share/man/man1/*
		cat >changelog <<-EOF
			dyno ($(echo "${version#v}" | sed 's/-/~/')-1) unstable; urgency=medium

			  * Commit $commit.

			 -- $MAINTAINER  $(date --utc --rfc-email --date="@$SOURCE_DATE_EPOCH")
		EOF
		gzip --no-name -9 changelog
		find . -exec touch --date="@$SOURCE_DATE_EPOCH" {} +
		ARCH=$1 VERSION=$version "$go" run "$nfpm" package --config packaged/nfpm.yaml --packager deb --target "$out/" >/dev/null
	)
}

MAINTAINER=${MAINTAINER:-$(git show --no-show-signature --no-patch --format='%cn <%ce>' "$commit")}
export MAINTAINER
host=$("$go" env GOHOSTARCH)
for target in $(printf '%s\n' "linux/$host" $targets | sort -u); do
	echo "building $target"
	build "${target%/*}" "${target#*/}"
done
version=$("$go" version -m "$work/linux-$host/bin/dyno" | awk '$1 == "mod" { print $3 }')
"$work/linux-$host/bin/dyno" share "$work/share"

rm -rf "$out"
mkdir -p "$out"
cp -R "$work/source/packaging" "$work/packaged"
cd "$work"
mkdir -p share/doc/dyno
cp packaged/copyright share/doc/dyno
for target in $targets; do
	os=${target%/*} arch=${target#*/}
	cp -R share "$os-$arch"
	if [ "$os" = linux ]; then
		debian "$arch"
	else # macOS has only the commands that need no broker, so delete the other man pages
		find "$os-$arch/share/man" -type f ! -name dyno-load.1 ! -name dyno-report.1 ! -name dyno-version.1 \
			! -name dyno-workload.1 ! -name dyno-load-examples.1 ! -name dyno-results.1 ! -name dyno-exit-codes.1 \
			! -name dyno-agent.1 ! -name dyno-unpack.1 ! -name dyno-learn.1 ! -name 'dyno-topic*.1' ! -name 'dyno-group*.1' \
			! -name 'dyno-user*.1' ! -name 'dyno-acl*.1' ! -name 'dyno-quota*.1' -delete
	fi
	archive "$os" "$arch"
done
(cd "$out" && sha256sum -- * >SHA256SUMS && cat SHA256SUMS)
