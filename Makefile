# make demo       builds conclave, starts three nodes, and kills the leader
# make test       format, layering, in-process tests, compatibility, command scripts, a leader kill; needs only Go
# make check      only the packages that differ from main: format, vet, layering and short tests
# make ci         make test, lint, smoke, and one shard, which the commit's hash chooses; SHARD=NAME names another
# make test-all   make test, lint, and all shards
#
# make test-deps  installs databases, the browser and third-party clients
# make lint       gofmt, go vet, staticcheck, generated code
# make smoke      a rolling upgrade, a restore, a browser flow, a comparison with Vault, and make jepsen
#
# The shards, each of which also runs alone:
# make extended   the tests that make test leaves out or shortens
# make race-1     the tests of concurrent code in core, under the race detector
# make race-2     the same for all other packages
# make process    real processes: faults, operations, upgrades
# make clients    third-party clients, and comparisons with Vault
# make browser    the web UI in Chromium; packaging; jepsen's own tools
# make jepsen     ten simulated days, and 90 seconds of real processes under faults
#
# make keeper     conclave-keeper with the clouds' KMS SDKs, against mocks; not part of test-all
#
# make build      ./conclave
# make install    like go install, with the build cache of make demo and make test
# make vuln       govulncheck; VULNDB=DIR or VULNDB=module uses a local database
# make release    make test-all, make vuln, then make dist
# make dist       binaries, packages and the image in dist/; KEY=FILE signs them (CONTRIBUTING.md)
# make site       the manual as a static site with search, in .site/; needs mdBook
# make bench      the benchmarks (bench/README.md)
# make generate   the code of the .proto files, the generated pages in docs/reference, and the manifests of the Helm chart

SHELL := /bin/bash
GO ?= go
MODULE := github.com/conclave-secrets/conclave

# pebblegozstd: Pebble's compression in C takes a minute to compile, and the state store compresses nothing.
# The other two leave out unused code: pgx's table of Go's types, and gRPC's debug pages.
TAGS := pebblegozstd,nopgxregisterdefaulttypes,grpcnotrace

# Every target compiles with the flags of a release (scripts/release), so all run the same code and share the build cache.
export GOFLAGS := $(shell $(GO) env GOFLAGS) -trimpath -tags=$(TAGS) -gcflags=all=-dwarf=false
export CGO_ENABLED := 0

# "smoke" includes the shard jepsen, so that one is not in the rotation.
ROTATION := extended race-1 race-2 process clients browser
SHARDS := $(ROTATION) jepsen
SHARD ?= $(word $(shell echo $$((0x$$(git rev-parse --short=7 HEAD) % $(words $(ROTATION)) + 1))),$(ROTATION))

# The compiler and in-process tests are faster with less garbage collection. Real nodes tune their own: see REAL.
TESTING := test check vet lint smoke $(SHARDS)
$(TESTING) demo build install: export GOGC := 400

# Results of the test stages, and the binaries that their packages share.
OUT := $(CURDIR)/.test
$(filter-out check,$(TESTING)): export CONCLAVE_TEST_BINARIES := $(OUT)/bin

# Where scripts/test-deps puts what Debian lacks. The machine's own programs come first.
export CONCLAVE_TEST_TOOLS ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/conclave-test-tools
export PATH := $(PATH):$(CONCLAVE_TEST_TOOLS)/bin
export NODE_PATH := $(CONCLAVE_TEST_TOOLS)/dotenv/node_modules

# The packages with concurrent code. scripts/test/race.go selects their tests. The slowest come first, or one processor would wait for them at the end.
RACE-1 := ./core/...
RACE-2 := ./server/... ./cluster/... ./audit ./auth/... ./storage/state ./storage/raftlog ./seal ./seal/auto ./transport/... ./client/...

# Packages whose tests need real processes, other programs or root. Their long forms are run by hand.
CLIENTS := ./internal/e2e/thirdparty ./internal/e2e/differential ./internal/e2e/testapp
BROWSER := ./ui/flows ./deploy ./scripts/release ./jepsen/faultfs ./jepsen/real ./jepsen/fabric
PROCESS := ./internal/e2e/process $(CLIENTS) $(BROWSER)

# scripts/test checks that these exist.
SMOKE := TestClusterGoesBack TestDailyWork TestRequestsOfClientSuites

# The slowest packages of make test, which start first. They often wait for nodes, so more run at once than there are cores.
FIRST := ./cmd/conclave ./server ./core ./core/rights ./core/leases ./cluster ./fsm
OVERLAP := -p $$(($$(getconf _NPROCESSORS_ONLN) + 2))

# These examine the whole tree, whose changes Go's test cache would not notice.
TREE := ./internal/compat/fixtures ./internal/compat/surface ./internal/deptest

# Tests are linked without symbols and with invariant checks, and are vetted once, by "vet". CI uses no cached result.
TEST := -vet=off -ldflags='-s -w -X $(MODULE)/internal/invariant.mode=on' -timeout 20m -parallel 4 \
	$(if $(CI),-count=1) $(TESTFLAGS)
REAL := $(TEST) -timeout 40m -exec='env -u GOGC' -short -count=1
STAGE := $(GO) run -ldflags='-s -w' ./scripts/test '$(OUT)'
PREBUILD := $(GO) run -ldflags='-s -w' ./internal/testkit/testprocess/prebuild
LINK := -ldflags='-s -w$(if $(VERSION), -X $(MODULE)/server.Version=$(VERSION))'

# $(call except,A,B) lists the packages A that are not among B.
except = $$($(GO) list $1 | grep -vxF "$$($(GO) list $2)")

# $(call then,TARGETS,partial) runs them after make test. A failed stage does not hide the results of the others.
then = $(MAKE) --no-print-directory --keep-going AFTER_TEST=1 $1; code=$$?; $(STAGE) summary $2 && exit $$code

.PHONY: $(TESTING) demo ci ci-rest test-all test-rest test-deps race format binaries build install bench generate vuln dist site release keeper
.NOTPARALLEL:

demo:
	$(GO) run $(LINK) -exec='env -u GOGC' ./cmd/conclave dev --demo

test: export CONCLAVE_TEST_BASIC := 1
test: format binaries
	@rm -f '$(OUT)'/*.json
	@$(STAGE) run unit $(TEST) $(OVERLAP) $(FIRST) $(call except,./...,$(PROCESS) $(TREE))
	@$(STAGE) run compatibility $(TEST) $(OVERLAP) -count=1 $(TREE)
	@$(STAGE) run failover $(TEST) -count=1 -short -run '^TestLeaderKills$$' ./internal/e2e/process
	@$(STAGE) summary partial

ci: test ci-rest

ci-rest:
	@echo "== this commit's shard is $(SHARD), of: $(ROTATION)"
	@$(call then,lint smoke $(SHARD),partial)

test-all: test test-rest

test-rest:
	@$(call then,lint $(SHARDS))

check:
	@CONCLAVE_TEST_BASIC=1 scripts/check $(TEST)

test-deps:
	@scripts/test-deps

binaries:
	@rm -rf '$(OUT)/bin' && mkdir -p '$(OUT)/bin'
	@$(PREBUILD)

format:
	@files=$$("$$($(GO) env GOROOT)/bin/gofmt" -l .) && test -z "$$files" || { echo "run gofmt -w on:" $$files; exit 1; }

vet: format
	$(GO) vet ./...

lint: vet
	$(GO) tool staticcheck ./...
	$(GO) run ./proto/protogen -check

$(SHARDS) smoke: test-deps binaries

smoke: jepsen
	@last=$$($(PREBUILD) -last) && $(STAGE) run smoke $(REAL) -run "^TestRollingUpgrade\$$/^$$last\$$$(subst $() ,,$(SMOKE:%=|^%\$$))" \
		./internal/e2e/process ./ui/flows ./internal/e2e/differential

# make test records which tests it has left out or shortened. Without that record, the shard runs all in-process tests in full.
extended:
	@$(STAGE) $(if $(AFTER_TEST),extended $(TEST) -count=1,run $@ $(TEST) -count=1 $(call except,./...,$(PROCESS)))

race: race-1 race-2

# The conformance suite alone takes over ten minutes with the race detector.
race-1:
	@CGO_ENABLED=1 $(STAGE) race $@ "$$($(GO) list $(RACE-1))" $(TEST) -race -tags=$(TAGS),faultclock -short -timeout=40m

# The state machine applies on one goroutine; only the named tests of fsm have concurrent readers.
race-2:
	@CGO_ENABLED=1 $(STAGE) race $@ "$$($(GO) list $(RACE-2))" $(TEST) -race -tags=$(TAGS),faultclock -short
	@CGO_ENABLED=1 $(STAGE) run race-fsm $(TEST) -race -short -run 'RowCache|ExactlyOnce|Cascade|Snapshot' ./fsm

process:
	@$(PREBUILD) -releases
	@$(STAGE) run $@ $(REAL) ./internal/e2e/process

clients:
	@$(STAGE) run $@ $(REAL) $(CLIENTS)

browser:
	@$(STAGE) run $@ $(REAL) $(BROWSER)

jepsen:
	@scripts/jepsen

build:
	$(GO) build $(LINK) -o conclave ./cmd/conclave

install:
	$(GO) install $(LINK) ./cmd/conclave

vuln:
	@scripts/vuln $(if $(VULNDB),'$(VULNDB)')

release: test-all vuln dist

dist:
	$(GO) run ./scripts/release $(if $(KEY),-key '$(KEY)') $(if $(PLATFORMS),-platforms '$(PLATFORMS)') $(if $(MAINTAINER),-maintainer '$(MAINTAINER)')

site:
	@rm -rf .site
	$(GO) run ./scripts/release -site .site
	@echo "Open .site/index.html in a browser."

keeper:
	@scripts/test-keeper

bench:
	$(GO) run ./bench

generate:
	$(GO) run ./proto/protogen
	$(GO) test ./cmd/conclave -run TestReferencePages -update
	$(GO) test ./catalogue -update
	$(GO) test ./deploy -run TestManifests -update
