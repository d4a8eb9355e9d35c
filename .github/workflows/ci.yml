name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # from the release workflow

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      # The script calls the make targets for the tests, the linters and the demo.
      - run: .ci/run

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - id: goreleaser
        run: echo "version=$(sed -n 's/^GORELEASER_VERSION *:= *//p' Makefile)" >>"$GITHUB_OUTPUT"
      - uses: goreleaser/goreleaser-action@v6
        with:
          install-only: true
          version: ${{ steps.goreleaser.outputs.version }}
      - run: make dist-test

  # This check is not part of .ci/run, because it downloads the vulnerability database.
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        module: [., kube, playground]
    # The playground embeds a fixed release of PD with its dependencies, and listens only on loopback.
    continue-on-error: ${{ matrix.module == 'playground' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./...
        working-directory: ${{ matrix.module }}
