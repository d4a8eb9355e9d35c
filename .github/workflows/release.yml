# See docs/releasing.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  exhaustive:
    uses: ./.github/workflows/nightly.yml

  acceptance:
    uses: ./.github/workflows/acceptance.yml

  release:
    needs: [ci, exhaustive, acceptance]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # GoReleaser reads the tags
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache: false # a release must not depend on the output of other runs
      - id: goreleaser
        run: echo "version=$(sed -n 's/^GORELEASER_VERSION *:= *//p' Makefile)" >>"$GITHUB_OUTPUT"
      - uses: goreleaser/goreleaser-action@v6
        with:
          install-only: true
          version: ${{ steps.goreleaser.outputs.version }}
      - run: make release VERSION="${GITHUB_REF_NAME#v}"
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
