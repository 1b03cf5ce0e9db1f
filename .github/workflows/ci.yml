# Runs the parts of .ci/run in parallel, as a user who is not root. The release workflow calls this workflow before it
# builds anything, and the nightly workflow calls it with other parts.
name: ci

on:
  pull_request:
  merge_group:
  push:
    branches: [main]
  workflow_call:
    inputs:
      parts:
        description: a JSON list of parts of .ci/run; by default, the parts that every change must pass
        type: string

permissions:
  contents: read

jobs:
  part:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(inputs.parts || '["gate", "test", "lint", "upgrade", "simulation", "slow", "race", "modules"]') }}
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.parts && 360 || 60 }} # with empty caches, a part needs up to 30 CPU-minutes
    container:
      image: golang:1.27.5-bookworm # the Go version must match the gate's baseline, and .ci/run uses Debian's packages
      options: --init --privileged --cgroupns=host # some tests need namespaces, or throttle a disk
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

      - name: run
        env:
          PART: ${{ matrix.part }}
        run: |-
          home=~tester
          runuser -u tester -- env HOME="$home" PATH="$PATH" .ci/run "$PART"

      - name: keep the evidence of a failure
        if: failure() || cancelled() # a job that exceeds its time is cancelled
        uses: actions/upload-artifact@v7
        with:
          name: failure-${{ matrix.part }}
          path: |
            bin/sim-*.txt
            bin/stress-failures
            bin/clients/*/logs
            bin/clients/**/dyno.log
            .cache/shipped/console.txt
            **/testdata/fuzz
            **/testdata/rapid
          include-hidden-files: true
          if-no-files-found: ignore

  # This job is the one status check to require. It must run after a failure too, because a skipped job counts as passed.
  checks:
    needs: part
    if: always()
    runs-on: ubuntu-latest
    steps:
      - run: test "${{ needs.part.result }}" = success
