name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # from the release workflow

permissions:
  contents: read

jobs:
  # Each step of .ci/run becomes a job.
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(.ci/run --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  check:
    name: ${{ matrix.step }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.names) }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: go
        uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache: false # all jobs would share one cache, but they compile different packages
      - uses: actions/cache@v4
        with:
          path: |
            ~/go/pkg/mod
            ~/.cache/go-build
            ~/.cache/golangci-lint
          key: ${{ matrix.step }}-${{ steps.go.outputs.go-version }}-${{ hashFiles('**/go.sum', 'Makefile') }}
      - run: .ci/run ${{ matrix.step }}

  dist:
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
