# Runs the performance gate on a pull request and in the merge queue. The gate first checks the exact counters, then
# compares latencies and work in simulated time and micro benchmarks (--micro) with the merge base. The Markdown report
# goes into the job summary and a pull request comment. All measurements are uploaded as an artifact.
#
# The check fails if a counter increased, if the commit is slower, or if the gate could not run. docs/gate.md describes
# how reliable the gate is, and how to make a slower commit a warning instead of a failure.
name: perf

on:
  pull_request:
  merge_group:
  push:
    branches: [main]

permissions:
  contents: read
  pull-requests: write # for the comment; pull requests from forks cannot write and get only the job summary

concurrency:
  group: perf-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  # A pull request can read only its own caches and those of main. This job stores the builds and the simulated
  # outcomes of each commit of main, which is the base of later pull requests.
  cache:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.5"
          cache: false
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/dyno
            ~/.cache/go-build
            ~/go/pkg/mod
          key: perf-${{ github.sha }}
          restore-keys: perf-
      - run: make build BASE=HEAD && bin/dyno gate --base HEAD --check latency

  workloads:
    name: each API and each control loop has a workload
    if: github.event_name != 'push'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.5"
          cache: false
      - uses: actions/cache/restore@v5
        with:
          path: |
            ~/.cache/dyno
            ~/.cache/go-build
            ~/go/pkg/mod
          key: perf-${{ github.event.pull_request.base.sha || github.event.merge_group.base_sha }}
          restore-keys: perf-
      - run: make test-slow SLOW=./bench/internal/simtime ONLY=WorkloadsCover

  gate:
    if: github.event_name != 'push'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          ref: ${{ github.event.pull_request.head.sha || github.sha }}
          fetch-depth: 0 # the gate also builds the merge base

      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.5" # must match the baseline: allocations are compared only within one Go version
          cache: false

      - uses: actions/cache/restore@v5
        with:
          path: |
            ~/.cache/dyno
            ~/.cache/go-build
            ~/go/pkg/mod
          key: perf-${{ github.event.pull_request.base.sha || github.event.merge_group.base_sha }}
          restore-keys: perf-

      - name: gate
        id: gate
        env:
          TARGET: ${{ github.event.pull_request.base.sha || github.event.merge_group.base_sha }}
        run: |
          base=$(git merge-base "$TARGET" HEAD) || true # the gate reports a missing merge base
          make build BASE="$base"
          code=0
          # Do not use `make gate`: make exits with 2 for every failing verdict. --micro needs 2 GiB of disk space,
          # whereas three brokers under load need 8 GiB.
          bin/dyno gate --base "$base" --micro || code=$?
          echo "code=$code" >> "$GITHUB_OUTPUT"

      - name: summary
        if: always()
        env:
          CODE: ${{ steps.gate.outputs.code }}
        run: |
          # An empty CODE means that the gate never started, so any result files are left over from an earlier job.
          for part in ${CODE:+results/local/gate-x/summary.md results/local/gate-latency/summary.md results/local/summary.md}; do
            if [ -f "$part" ]; then
              cat "$part"
              echo
            fi
          done > perf.md
          case "$CODE" in
            [0-3]) ;;
            *) echo "The gate could not run to its end. See the log of the gate step." >> perf.md ;;
          esac
          cat perf.md >> "$GITHUB_STEP_SUMMARY"

      - name: comment
        if: always() && github.event_name == 'pull_request'
        continue-on-error: true
        env:
          GH_TOKEN: ${{ github.token }}
          PR: ${{ github.event.pull_request.number }}
          MARK: "<!-- dyno perf -->" # distinguishes this comment from the comments of other workflows
        run: |
          { echo "$MARK"; cat perf.md; } > comment.md
          comments="repos/$GITHUB_REPOSITORY/issues"
          id=$(gh api --paginate "$comments/$PR/comments" --jq '.[] | select(.body | startswith(env.MARK)) | .id' | tail -n 1)
          if [ -n "$id" ]; then
            gh api --silent -X PATCH "$comments/comments/$id" -F body=@comment.md
          else
            gh pr comment "$PR" --body-file comment.md
          fi

      - name: upload measurements
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: perf
          path: |
            results/local
            profiles/local
          include-hidden-files: true # includes the ledger of an interrupted comparison
          if-no-files-found: ignore

      - name: verdict
        env:
          CODE: ${{ steps.gate.outputs.code }}
        run: |
          slower=1 # set to 0 to let a slower commit pass with a warning
          # Each check writes a verdict.json. The time check runs only if no other check has failed.
          check=counters
          [ ! -f results/local/gate-latency/verdict.json ] || check=latency
          [ ! -f results/local/verdict.json ] || check="time"
          ! grep -qs '"verdict": "FAIL"' results/local/gate-x/verdict.json || check=counters
          if grep -qs '"verdict": "UNMEASURABLE"' results/local/gate-latency/verdict.json; then
            echo "::warning title=perf latency::the latency check or one of its scenarios was left out: see the summary"
          fi
          case "$CODE $check" in
            "0 "*) ;;
            [123]" counters") echo "::error title=perf counters::the counters of work per record did not pass: see the summary"; exit 1 ;;
            "1 latency") echo "::error title=perf FAIL::clients wait longer or nodes work more than with the merge base: the summary names the cause"; exit "$slower" ;;
            "1 time") echo "::error title=perf FAIL::slower than the merge base: the summary lists the functions"; exit "$slower" ;;
            "2 time") echo "::warning title=perf INCONCLUSIVE::a slowdown was neither confirmed nor ruled out: see the summary" ;;
            "3 time") echo "::warning title=perf UNMEASURABLE::the system clock was changed, or too many runs were invalid: rerun the job" ;;
            *) echo "::error title=perf infrastructure::the gate could not run (exit code $CODE): see the gate step"; exit 1 ;;
          esac
