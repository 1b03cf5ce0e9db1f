# Fails a pull request that makes the broker slower than the merge base. dyno.yaml says how to build and start it.
#
# Add the steps that install your compiler before the step "gate".
name: dyno

# Say here where dyno comes from. A pull request from a fork gets neither repository variables nor secrets.
env:
  # Either build dyno from a git URL, at a commit, tag or branch (default: the default branch),
  DYNO_GIT: ""
  DYNO_REF: ""
  # or download an archive (dyno-VERSION-linux-amd64.tar.gz) with this checksum.
  DYNO_URL: ""
  DYNO_SHA256: ""

on:
  pull_request:
  merge_group:

permissions:
  contents: read

concurrency:
  group: dyno-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      # This checks out the merge of the pull request, which has dyno.yaml even if the branch is older than that file.
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the gate also builds the merge base
          persist-credentials: false

      - name: install dyno
        env:
          URL: ${{ env.DYNO_URL || vars.DYNO_URL }}
          SHA256: ${{ env.DYNO_SHA256 || vars.DYNO_SHA256 }}
        run: |
          fail() { echo "::error title=dyno::$1"; exit 1; }
          mkdir -p "$RUNNER_TEMP/dyno"
          cd "$RUNNER_TEMP/dyno"
          if [ -n "$DYNO_GIT" ]; then
            GIT_TERMINAL_PROMPT=0 git clone --quiet --no-checkout --filter=blob:none -- "$DYNO_GIT" . ||
              fail "could not clone DYNO_GIT: the repository must be readable without a login"
            resolve() { git rev-parse --verify --quiet --end-of-options "$1^{commit}"; }
            commit=$(resolve "${DYNO_REF:-HEAD}" || resolve "origin/$DYNO_REF") ||
              fail "DYNO_REF is not a commit, tag or branch of DYNO_GIT"
            git checkout --quiet --detach "$commit"
            # Go downloads the version that dyno needs. The Go that builds your broker stays the same.
            GOTOOLCHAIN=auto GOFLAGS='' GOWORK=off make build ||
              fail "could not build dyno: the runner needs make, and Go 1.21 or later"
          elif [ -n "$URL" ] && [ -n "$SHA256" ]; then
            curl --fail --silent --show-error --location --output dyno.tar.gz --url "$URL" ||
              fail "could not download DYNO_URL"
            echo "$SHA256  dyno.tar.gz" | sha256sum --check || fail "the archive does not match DYNO_SHA256"
            tar -xzf dyno.tar.gz --strip-components=1
          else
            fail "set DYNO_GIT, or DYNO_URL and DYNO_SHA256, at the top of .github/workflows/dyno.yml"
          fi
          bin/dyno version
          echo "$PWD/bin" >> "$GITHUB_PATH"

      - name: gate
        env:
          TARGET: ${{ github.event.pull_request.base.sha || github.event.merge_group.base_sha }}
          CHANGE: ${{ github.event.pull_request.head.sha || github.event.merge_group.head_sha }}
        run: |
          results="$RUNNER_TEMP/dyno-results"
          base=$(git merge-base "$TARGET" "$CHANGE") || true # the gate reports a missing merge base
          code=0
          dyno gate --base "$base" --head "$CHANGE" --results "$results" || code=$?
          if [ -f "$results/summary.md" ]; then
            cat "$results/summary.md" >> "$GITHUB_STEP_SUMMARY"
          elif [ "$code" = 2 ] || [ "$code" = 3 ]; then
            code=64 # a verdict always has a summary, so dyno has crashed
          fi
          case "$code" in
            0) ;;
            1) echo "::error title=dyno FAIL::slower than the merge base: see the summary"; exit 1 ;;
            2) echo "::warning title=dyno INCONCLUSIVE::a slowdown was neither confirmed nor ruled out" ;;
            3) echo "::warning title=dyno UNMEASURABLE::too many runs were invalid: rerun the job" ;;
            *) echo "::error title=dyno::the gate could not run (exit code $code): see the log"; exit 1 ;;
          esac

      - name: upload measurements
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: dyno
          path: ${{ runner.temp }}/dyno-results
          if-no-files-found: ignore
