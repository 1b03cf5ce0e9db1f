# The nfpm configuration for the Debian package. package.sh runs nfpm in a directory that contains bin, share, and a
# copy of this directory named packaged.
name: dyno
arch: ${ARCH}
version: ${VERSION}
release: "1"
section: net
priority: optional
maintainer: ${MAINTAINER}
description: |
  Kafka-compatible log broker and load generator
  dyno is a broker that implements the Kafka protocol and syncs each record to
  disk on a majority of the replicas. It is also a benchmark tool: it generates
  load for any Kafka-compatible cluster, verifies every record that it wrote,
  and compares the performance of Git commits.
depends: [adduser]
suggests: [kcat]
contents:
  - {src: bin/dyno, dst: /usr/bin/dyno}
  - {src: share/man/man1/*.gz, dst: /usr/share/man/man1/}
  - {src: share/bash-completion/completions/dyno, dst: /usr/share/bash-completion/completions/dyno}
  - {src: share/zsh/site-functions/_dyno, dst: /usr/share/zsh/vendor-completions/_dyno}
  - {src: share/fish/vendor_completions.d/dyno.fish, dst: /usr/share/fish/vendor_completions.d/dyno.fish}
  - {src: packaged/dyno.service, dst: /lib/systemd/system/dyno.service}
  - {src: packaged/node.yaml, dst: /etc/dyno/node.yaml, type: config|noreplace}
  - {src: packaged/copyright, dst: /usr/share/doc/dyno/copyright}
  - {src: packaged/debian/lintian-overrides, dst: /usr/share/lintian/overrides/dyno}
  - {src: changelog.gz, dst: /usr/share/doc/dyno/changelog.Debian.gz}
scripts:
  postinstall: packaged/debian/postinst
  preremove: packaged/debian/prerm
  postremove: packaged/debian/postrm
