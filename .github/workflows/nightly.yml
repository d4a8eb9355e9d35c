# The exhaustive tests take too long to run for every change.
name: Nightly

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:
  workflow_call: # from the release workflow

permissions:
  contents: read

jobs:
  exhaustive:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: .ci/run exhaustive
      - run: make cover
