# Pushing a tag such as v1.2.3 creates a draft release with the archives, the Debian packages and their checksums.
# The repository owner reviews the draft and publishes it.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write # to create the release

jobs:
  checks:
    uses: ./.github/workflows/ci.yml

  release:
    needs: checks
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Go derives the version from the commit and its tags

      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.5" # pinned, because the build is reproducible only with the same Go version

      - name: package
        env:
          MAINTAINER: ${{ github.repository_owner }} <${{ github.repository_owner }}@users.noreply.github.com>
        run: make package

      - name: check that the package installs and reports the tag's version
        run: |
          sudo apt-get install --yes ./bin/package/dyno_*_amd64.deb
          dyno --version
          case "$(dyno --version)" in
            "dyno $GITHUB_REF_NAME, "*) ;;
            *) echo "::error::Go cannot derive a version from the tag $GITHUB_REF_NAME: use vMAJOR.MINOR.PATCH with a major version of 0 or 1"; exit 1 ;;
          esac

      - name: draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --draft --generate-notes bin/package/*
