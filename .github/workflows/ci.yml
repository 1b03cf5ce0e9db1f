# Runs .ci/run as a user who is not root. The release workflow calls this workflow before it builds anything.
name: ci

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      image: golang:1.26.8-bookworm # the Go version must match the gate's baseline, and .ci/run uses Debian's packages
      options: --init --privileged # two tests need network and mount namespaces
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade test builds an earlier commit

      - name: create a user
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends sudo
          useradd --create-home tester
          echo 'tester ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/tester
          chown -R tester: .

      - name: checks
        run: runuser -u tester -- env HOME="$(echo ~tester)" PATH="$PATH" .ci/run
