# See docs/acceptance.md.
name: Acceptance

on:
  schedule:
    - cron: "29 2 * * 3"
  workflow_dispatch:
  workflow_call: # from the release workflow

permissions:
  contents: read

jobs:
  acceptance:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        version: [v6.5.12, v7.5.7, v8.5.7]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Install the prerequisites
        shell: bash
        run: |
          sudo apt-get update
          sudo apt-get install -y systemd-container debootstrap debian-archive-keyring
          curl -fsS https://tiup-mirrors.pingcap.com/tiup-linux-amd64.tar.gz | sudo tar -xz -C /usr/local/bin tiup
      - run: make acceptance VERSION=${{ matrix.version }}
      - if: always() && hashFiles('bin/acceptance/report.md') != ''
        run: cat bin/acceptance/report.md >>"$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: acceptance-${{ matrix.version }}
          path: bin/acceptance
