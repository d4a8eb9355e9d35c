# This test builds Kubernetes and TiDB Operator, so it does not run for every change.
name: Kubernetes

on:
  pull_request:
    paths: [kube/**, .github/workflows/kube-e2e.yml]
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  kube-e2e:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: make kube-e2e
