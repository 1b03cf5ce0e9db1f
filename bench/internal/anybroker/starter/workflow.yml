# Fails a pull request that makes the broker slower than the merge base. dyno.yaml says how to build and start it.
#
# Set the repository variable DYNO_URL to the address of a dyno archive (dyno-VERSION-linux-amd64.tar.gz), and
# DYNO_SHA256 to the archive's checksum. Add the steps that install your compiler before the step "gate".
name: dyno

on:
  pull_request:

permissions:
  contents: read

concurrency:
  group: dyno-${{ github.event.pull_request.number }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          ref: ${{ github.event.pull_request.head.sha }}
          fetch-depth: 0 # the gate also builds the merge base

      - name: install dyno
        env:
          URL: ${{ vars.DYNO_URL }}
          SHA256: ${{ vars.DYNO_SHA256 }}
        run: |
          if [ -z "$URL" ] || [ -z "$SHA256" ]; then
            echo "::error title=dyno::set the repository variables DYNO_URL and DYNO_SHA256"
            exit 1
          fi
          mkdir -p "$RUNNER_TEMP/dyno" && cd "$RUNNER_TEMP/dyno"
          curl --fail --silent --show-error --location --output dyno.tar.gz --url "$URL"
          echo "$SHA256  dyno.tar.gz" | sha256sum --check
          tar -xzf dyno.tar.gz --strip-components=1
          echo "$PWD/bin" >> "$GITHUB_PATH"

      - name: gate
        env:
          TARGET: ${{ github.event.pull_request.base.sha }}
        run: |
          results="$RUNNER_TEMP/dyno-results"
          base=$(git merge-base "$TARGET" HEAD) || true # the gate reports a missing merge base
          code=0
          dyno gate --base "$base" --results "$results" || code=$?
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
