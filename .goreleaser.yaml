# Run GoReleaser with make dist or make release. They generate bin/_extras, and set the variables used here.
# The output depends only on the commit and on the versions of Go and GoReleaser; make dist-test checks that.
version: 2
project_name: ebb

builds:
  - &build
    id: ebb
    binary: ebb
    main: ./cmd/ebb
    # make dist PLATFORM=OS-ARCH replaces these two lines.
    goos: [linux, darwin]
    goarch: [amd64, arm64]
    env: [CGO_ENABLED=0]
    flags: [-trimpath, -buildvcs=false]
    tags: [nethttpomithttp2] # ebb uses only HTTP/1.1, as PD does
    ldflags: ["{{ .Env.GO_LDFLAGS }}"]
    mod_timestamp: "{{ .Env.SOURCE_DATE_EPOCH }}"
  - <<: *build
    id: ebb-kube
    binary: ebb-kube
    dir: kube
    main: .
    tags: []
  - <<: *build
    id: ebb-playground
    binary: ebb-playground
    dir: playground
    main: .
    tags: []
    ignore:
      - goos: darwin # the playground needs all of 127.0.0.0/8

# Each archive is also a tiup component. docs/tiup.md depends on its name and on its top directory.
archives:
  - formats: [tar.gz]
    name_template: &name "ebb_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    wrap_in_directory: true
    allow_different_binary_count: true
    builds_info:
      owner: root
      group: root
      mode: 0755
      mtime: "{{ .Env.DATE }}"
    files:
      - src: bin/_extras/doc
        dst: .
        info: &info
          owner: root
          group: root
          mtime: "{{ .Env.DATE }}"
      - src: bin/_extras/man
        dst: man
        info: *info
      - src: bin/_extras/completions
        dst: completions
        info: *info

nfpms:
  - formats: [deb, rpm]
    file_name_template: *name
    description: Scale in TiKV and TiFlash stores of a TiDB cluster
    maintainer: The ebb maintainers
    license: Apache-2.0
    section: database
    mtime: "{{ .Env.DATE }}"
    rpm:
      buildhost: localhost
    contents:
      - src: bin/_extras/doc
        dst: /usr/share/doc/ebb
        type: tree
      - src: bin/_extras/man/*.1
        dst: /usr/share/man/man1/
      - src: bin/_extras/man/*.7
        dst: /usr/share/man/man7/
      - src: bin/_extras/completions/ebb.bash
        dst: /usr/share/bash-completion/completions/ebb
      - src: bin/_extras/completions/ebb.fish
        dst: /usr/share/fish/vendor_completions.d/ebb.fish
      - src: bin/_extras/completions/_ebb
        dst: /usr/share/zsh/vendor-completions/_ebb
        packager: deb
      - src: bin/_extras/completions/_ebb
        dst: /usr/share/zsh/site-functions/_ebb
        packager: rpm

checksum:
  name_template: "ebb_{{ .Version }}_checksums.txt"

snapshot:
  version_template: "{{ .Env.VERSION }}"

# GoReleaser takes the repository from the Git remote. A maintainer reviews the draft and publishes it.
release:
  draft: true
  prerelease: auto
