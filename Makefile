# ebb decommissions TiKV and TiFlash stores of a TiDB cluster. `make help` lists the targets. There are
# three Go modules: the root, playground/ (embeds a real PD) and kube/ (uses the Kubernetes client).
# The modules acceptance/ and kube/e2e/ contain only tests.

SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c

# The version is the tag of an unmodified tree, and otherwise BASE-dev[.gCOMMIT][.dirty], as in package buildinfo.
BASE     := $(shell sed -n 's/^const baseVersion = "\(.*\)"$$/\1/p' internal/cli/buildinfo/buildinfo.go)
COMMIT   := $(shell git rev-parse HEAD 2>/dev/null)
DIRTY    := $(if $(shell git status --porcelain 2>/dev/null),.dirty)
TAG      := $(if $(DIRTY),,$(shell git describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null))
DETECTED := $(or $(TAG:v%=%),$(BASE)-dev$(if $(COMMIT),$(shell printf .g%.8s $(COMMIT)))$(DIRTY))
VERSION  ?= $(DETECTED)
DATE     := $(shell TZ=UTC git log -1 --date=format-local:%Y-%m-%dT%H:%M:%SZ --format=%cd 2>/dev/null)
PREFIX   ?= /usr/local
BIN      := bin
INFO     := ebb/internal/cli/buildinfo
LDFLAGS  := -s -w -X $(INFO).version=$(VERSION) -X $(INFO).commit=$(COMMIT) -X $(INFO).date=$(DATE)
# ebb uses only HTTP/1.1, as PD does.
SMALLER  := -tags nethttpomithttp2
GOBUILD  := CGO_ENABLED=0 go build -buildvcs=false -ldflags '$(LDFLAGS)'

# make dist PLATFORM=linux-amd64
PLATFORM ?=

# make e2e PD_SERVER=~/.tiup/components/pd/v8.5.7/pd-server
PD_SERVER ?=

# make quick SINCE=main
SINCE    ?=
# make test RACE=1
RACE     ?=
# make test COVER=1 prints the coverage of the main module.
COVER    ?=
# make test STRICT=1 fails if a test is skipped and .ci/skips does not list the skip.
STRICT   ?=
# The number of inputs for each fuzz target, or a duration: make fuzz FUZZTIME=1m
FUZZTIME ?= 5000x
# Builds and tests share their flags, so that PD is compiled once.
export GOFLAGS     := -trimpath $(GOFLAGS)
export CGO_ENABLED := $(if $(RACE),1,0)
# The checks of go vet run in make lint.
GOTEST   := go test -json -vet=off $(if $(RACE),-race)
# These tests take most of the race detector's time, so it runs them only in make exhaustive.
RACE_SLOW := ^Test(Scripts|Transcripts|Rebuild.*)$$
# Many tests wait on timers, so parallelism exceeds the number of cores. The race detector leaves less idle time.
SHORT    := -short -timeout 30m $(if $(RACE),-p 2 -parallel 6 -skip '$(RACE_SLOW)',-p 4 -parallel 12)
# The exhaustive tests use every core, and would starve the tests of another package that use real time.
LONG     := -count=1 -timeout 60m -p 1
REPORT   := $(CURDIR)/$(BIN)/testreport -skips $(CURDIR)/.ci/skips $(if $(STRICT),-strict)

LINT_VERSION := v2.15.0
LINT         := $(BIN)/golangci-lint-$(LINT_VERSION)

.DEFAULT_GOAL := help
.PHONY: build ebb playground kube test test-main test-playground test-kube e2e compat kube-e2e demo bench lint docs golden readme picture fmt clean install uninstall deps help

build: ebb playground kube ## build bin/ebb, bin/ebb-playground and bin/ebb-kube

ebb:
	@mkdir -p $(BIN)
	$(GOBUILD) $(SMALLER) -o $(BIN)/ebb ./cmd/ebb

playground:
	@mkdir -p $(BIN)
	@[ -x $(BIN)/ebb-playground ] || echo "building the playground with PD inside: the first time takes minutes"
	cd playground && $(GOBUILD) -o ../$(BIN)/ebb-playground .

kube:
	@mkdir -p $(BIN)
	cd kube && $(GOBUILD) -o ../$(BIN)/ebb-kube .

.PHONY: quick race race-long cover fuzz e2e-core exhaustive

quick: export GOGC := 400
quick: deps $(BIN)/testreport ## run the tests that the uncommitted change most likely affects (SINCE=REF for more)
	@go run ./internal/testing/quick -since '$(SINCE)' | $(REPORT)

# The modules are tested in turn. Each has tests that use real time, and those fail if another module starves them.
test: test-main test-playground test-kube ## run the tests of all modules with -short

# With the default of GOGC, the linker and the tests spend up to a quarter of their time collecting small heaps.
test-main: deps $(BIN)/testreport ## run the tests of the main module with -short
	GOGC=400 $(GOTEST) $(SHORT) $(if $(COVER),-coverpkg=./... -coverprofile=$(BIN)/cover.out) ./... | $(REPORT)
	$(if $(COVER),.ci/cover $(BIN)/cover.out)

test-playground: deps ebb playground $(BIN)/testreport
	@echo "testing the playground: the first time compiles PD, which takes minutes"
	cd playground && EBB_BIN=$(CURDIR)/$(BIN) $(GOTEST) $(SHORT) -parallel 6 -count=1 ./... | $(REPORT)

test-kube: $(BIN)/testreport
	cd kube && $(GOTEST) $(SHORT) ./... | $(REPORT)

race: ## test the main module with the race detector
	$(MAKE) --no-print-directory test-main RACE=1

# The race detector is too slow for all generated cases, but gets a larger sample here than with -short.
race-long: export CGO_ENABLED := 1
race-long: $(BIN)/testreport ## run the slow tests and a larger sample with the race detector
	@.ci/deps gcc
	$(GOTEST) -race $(LONG) ./internal/testing/simulation -run '^Test(Simulation|Sequences)$$' -sim.cover sample -seq.cover sample | $(REPORT)
	$(GOTEST) -race $(LONG) ./cmd/clitest ./cmd/scripttest -run '^TestInterruptedAfterEachStep$$|$(RACE_SLOW)' | $(REPORT)

cover: ## test the main module and print the coverage of each package
	$(MAKE) --no-print-directory test-main COVER=1

fuzz: ## run every fuzz target briefly (FUZZTIME=1m for longer)
	.ci/fuzz $(FUZZTIME)

TEST_WITH_PD = cd playground && EBB_BIN=$(CURDIR)/$(BIN) PD_SERVER='$(abspath $(PD_SERVER))' $(GOTEST) $(LONG)
COMPAT_TESTS = ^TestCompat|^TestScripts$$/^compat_
CORE_TESTS   = ^Test(PDConforms|SchedulingContract|RaisedLimitsTakeEffect|RepairsHavePriority|LiftTakesEffect)$$|$(COMPAT_TESTS)

e2e: deps build $(BIN)/testreport ## run the tests with a real PD (PD_SERVER=FILE for another PD)
	$(TEST_WITH_PD) ./e2e/... | $(REPORT)

e2e-core: deps ebb playground $(BIN)/testreport ## run only the compatibility, contract and repair tests with a real PD
	$(TEST_WITH_PD) ./e2e -run '$(CORE_TESTS)' | $(REPORT)

# The list of expected skips is empty: a skipped script proves nothing about a version.
compat: ## run the main commands against the PD in PD_SERVER=FILE
	@[ -f '$(PD_SERVER)' ] && [ -x '$(PD_SERVER)' ] || { echo "PD_SERVER='$(PD_SERVER)' is not a program; run make compat PD_SERVER=/path/to/pd-server" >&2; exit 1; }
	@'$(abspath $(PD_SERVER))' --version
	@$(MAKE) --no-print-directory ebb $(BIN)/testreport
	$(TEST_WITH_PD) ./e2e -run '$(COMPAT_TESTS)' | $(CURDIR)/$(BIN)/testreport -strict -skips /dev/null

exhaustive: deps build $(BIN)/testreport ## run the tests of all modules without -short, and the fuzz targets
	GOGC=400 $(GOTEST) $(LONG) -parallel 12 ./... | $(REPORT)
	$(TEST_WITH_PD) ./... | $(REPORT)
	cd kube && $(GOTEST) $(LONG) ./... | $(REPORT)
	$(MAKE) --no-print-directory race-long
	.ci/fuzz $(FUZZTIME)

$(BIN)/testreport: $(wildcard internal/testing/testreport/*.go)
	go build -buildvcs=false -o $@ ./internal/testing/testreport

# The timeout includes building Kubernetes and TiDB Operator.
kube-e2e: deps ## run ebb kube against a real Kubernetes, TiDB Operator and PD
	@.ci/deps curl
	@echo "building Kubernetes and TiDB Operator: the first time takes about 15 minutes"
	cd kube/e2e && go test -count=1 -v -timeout 60m .

.PHONY: acceptance acceptance-clean $(BIN)/acceptance.test

ACCEPTANCE = $(if $(filter 0,$(shell id -u)),,sudo -E) env PATH="$$PATH:/usr/sbin:/sbin" $(BIN)/acceptance.test

# Here VERSION is the release of TiDB, so ebb is built with its own version.
acceptance: $(BIN)/acceptance.test ## test ebb on a real TiDB cluster (VERSION=v7.5.7, RUN=REGEXP, KEEP=1)
	@$(MAKE) --no-print-directory ebb VERSION=$(DETECTED)
	@mkdir -p $(BIN)/acceptance
	$(ACCEPTANCE) -test.v -test.run '$(value RUN)' -ebb $(BIN)/ebb -output $(BIN)/acceptance \
		$(if $(filter file,$(origin VERSION)),,-version v$(VERSION:v%=%)) $(if $(KEEP),-keep)

acceptance-clean: $(BIN)/acceptance.test ## remove the cluster that make acceptance KEEP=1 has left
	$(ACCEPTANCE) -clean

$(BIN)/acceptance.test:
	go test -C acceptance -c -vet=off -o $(abspath $@)

demo: ebb playground ## scale in stores of a local cluster, step by step
	@PATH="$(CURDIR)/$(BIN):$$PATH" bash examples/demo.sh

bench: deps ## run the benchmarks of ebb and the playground (EBB_BENCH_REGIONS=N for the size of the large cluster)
	go test -run xxx -bench . -benchmem ./...
	cd playground && go test -run xxx -bench . -benchmem -timeout 30m ./...

lint: $(LINT) ## check the format, and run golangci-lint (with go vet) in all modules
	@unformatted=$$(gofmt -l .); [ -z "$$unformatted" ] || { echo "not formatted (make fmt):"; echo "$$unformatted"; exit 1; }
	$(LINT) run --allow-parallel-runners ./...
	cd playground && ../$(LINT) run --allow-parallel-runners --config ../.golangci.yml ./...
	cd kube && ../$(LINT) run --allow-parallel-runners --config ../.golangci.yml ./...
	cd acceptance && ../$(LINT) run --allow-parallel-runners --config ../.golangci.yml ./...

$(LINT):
	@echo "installing golangci-lint $(LINT_VERSION): takes about a minute"
	@mkdir -p $(BIN)
	GOBIN=$(CURDIR)/$(BIN) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT_VERSION)
	mv $(BIN)/golangci-lint $@

docs: ## regenerate the help texts in docs/commands and the JSON schemas
	go test ./cmd ./cmd/clitest -run '^(TestHelp|TestSchema)$$' -count=1 -update
	go test -C kube . -run '^TestSchema$$' -count=1 -update

golden: ## regenerate all expected output: tables, screens, help, schema, and the files in scripts
	go test ./cmd/render ./internal/cli/ui -count=1 -update
	go test ./cmd ./cmd/clitest ./cmd/scripttest -short -parallel 12 -count=1 -update \
		-run '^Test(Help|Schema|Tables|Moments|Transcripts|.*OnATerminal|WatchManyStores|Scripts)$$'
	go test -C kube . -run '^TestSchema$$' -count=1 -update

readme: ebb playground ## record a scale-in on a playground for the animation in both READMEs
	@.ci/deps tmux jq termtosvg
	PATH="$(CURDIR)/$(BIN):$$PATH" .ci/readme

picture: deps build ## scale in stores of a playground for the picture in docs/reports.md
	@.ci/deps chromium curl
	PATH="$(CURDIR)/$(BIN):$$PATH" .ci/picture

fmt: $(LINT) ## format all modules
	$(LINT) fmt ./...
	cd playground && ../$(LINT) fmt --config ../.golangci.yml ./...
	cd kube && ../$(LINT) fmt --config ../.golangci.yml ./...
	cd acceptance && ../$(LINT) fmt --config ../.golangci.yml ./...

clean: ## remove the build output
	rm -rf $(BIN) dist

# The files that are installed with the binaries. The go command ignores a directory that starts with "_".
EXTRAS := $(BIN)/_extras
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null)

GORELEASER_VERSION := v2.11.2
GORELEASER         ?= $(or $(shell command -v goreleaser),$(BIN)/goreleaser-$(GORELEASER_VERSION))
# Concurrent builds would add the binaries to an archive in random order.
RELEASE = VERSION=$(VERSION) DATE=$(DATE) SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) GO_LDFLAGS='$(LDFLAGS)' \
	$(GORELEASER) release --clean --parallelism 1 --timeout 2h
# GoReleaser has no flag that selects a platform for a release, so this edits the lists in its configuration.
SELECT_PLATFORM = s/^\( *goos:\).*/\1 [$(word 1,$(subst -, ,$(PLATFORM)))]/; s/^\( *goarch:\).*/\1 [$(word 2,$(subst -, ,$(PLATFORM)))]/

.PHONY: extras dist dist-test release

extras: ebb
	@rm -rf $(EXTRAS)
	@mkdir -p $(EXTRAS)/completions $(EXTRAS)/doc
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) go run ./cmd/gen-man $(EXTRAS)/man
	$(BIN)/ebb completion bash >$(EXTRAS)/completions/ebb.bash
	$(BIN)/ebb completion zsh >$(EXTRAS)/completions/_ebb
	$(BIN)/ebb completion fish >$(EXTRAS)/completions/ebb.fish
	find LICENSE *.md docs examples -type f ! -name '*_test.go' ! -name docs.go -exec cp --parents -t $(EXTRAS)/doc {} +
	chmod -R u=rwX,go=rX $(EXTRAS)

dist: $(GORELEASER) extras ## build archives, deb and rpm packages and checksums in dist/ (PLATFORM=OS-ARCH for one platform)
	sed '$(if $(PLATFORM),$(SELECT_PLATFORM))' .goreleaser.yaml >$(BIN)/goreleaser.yaml
	$(RELEASE) --snapshot --config $(BIN)/goreleaser.yaml

dist-test: ## build the archive and the packages for this machine twice, and test them
	@.ci/deps zsh fish mandoc rpm
	.ci/package --dist

release: $(GORELEASER) extras ## build the current tag and upload it as a draft release (needs GITHUB_TOKEN)
	@[ -n '$(TAG)' ] && [ '$(firstword $(subst -, ,$(VERSION)))' = '$(BASE)' ] || { echo "cannot release $(VERSION): needs an unmodified tree with the tag v$(BASE); see docs/releasing.md" >&2; exit 1; }
	awk '/^## / { found = index($$0, "## [$(BASE)]") == 1; next } found' CHANGELOG.md >$(BIN)/release-notes.md
	@[ -s $(BIN)/release-notes.md ] || { echo "CHANGELOG.md has no section for $(BASE); see docs/releasing.md" >&2; exit 1; }
	$(RELEASE) --release-notes $(BIN)/release-notes.md

$(BIN)/goreleaser-$(GORELEASER_VERSION):
	@echo "installing GoReleaser $(GORELEASER_VERSION): takes several minutes; a goreleaser on PATH is used instead"
	@mkdir -p $(BIN)
	GOBIN=$(CURDIR)/$(BIN) go install github.com/goreleaser/goreleaser/v2@$(GORELEASER_VERSION)
	mv $(BIN)/goreleaser $@

# The paths that make install creates and make uninstall removes.
BINDIR  = $(DESTDIR)$(PREFIX)/bin
MANDIR  = $(DESTDIR)$(PREFIX)/share/man
DOCDIR  = $(DESTDIR)$(PREFIX)/share/doc/ebb
BASHDIR = $(DESTDIR)$(PREFIX)/share/bash-completion/completions
ZSHDIR  = $(DESTDIR)$(PREFIX)/share/zsh/site-functions
FISHDIR = $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d

install: build extras ## install binaries, man pages, documents and completions below PREFIX (/usr/local)
	rm -rf $(DOCDIR)
	install -d $(BINDIR) $(MANDIR)/man1 $(MANDIR)/man7 $(DOCDIR) $(BASHDIR) $(ZSHDIR) $(FISHDIR)
	install -m 755 $(BIN)/ebb $(BIN)/ebb-playground $(BIN)/ebb-kube $(BINDIR)/
	install -m 644 $(EXTRAS)/man/*.1 $(MANDIR)/man1/
	install -m 644 $(EXTRAS)/man/*.7 $(MANDIR)/man7/
	cp -R $(EXTRAS)/doc/. $(DOCDIR)
	chmod -R u=rwX,go=rX $(DOCDIR)
	install -m 644 $(EXTRAS)/completions/ebb.bash $(BASHDIR)/ebb
	install -m 644 $(EXTRAS)/completions/_ebb $(ZSHDIR)/
	install -m 644 $(EXTRAS)/completions/ebb.fish $(FISHDIR)/

uninstall: ## remove the installed files
	rm -f $(BINDIR)/ebb $(BINDIR)/ebb-playground $(BINDIR)/ebb-kube $(BASHDIR)/ebb $(ZSHDIR)/_ebb $(FISHDIR)/ebb.fish
	rm -rf $(DOCDIR)
	rm -f $(MANDIR)/man1/ebb.1 $(MANDIR)/man1/ebb-*.1 $(MANDIR)/man7/ebb-*.7

deps: ## install the Debian packages that are missing for the tests
	@.ci/deps git jq tmux ssh sshd sudo curl prometheus promtool prometheus-alertmanager $(if $(RACE),gcc)

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
