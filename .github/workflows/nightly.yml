# Runs the full suites on main each night, including 1,000 seeds of the simulation. .ci/run defines the parts.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    uses: ./.github/workflows/ci.yml
    with:
      parts: '["full_tests", "full_race", "full_simulation", "age", "crash", "fuzz", "stress", "clients", "conformance", "shipped"]'
