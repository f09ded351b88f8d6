# make test       everything CI runs: linters, layering, tests, the race detector, the simulation
# make check      the packages that differ from main: format, vet, layers and their short tests
# make test-deps  installs what the tests need beyond Go, where it may
# make race       what is concurrent, under the race detector
# make unit       all other packages, and in full what the race detector has in short
# make prebuild   compiles what tests start: this version and the first release
# make process    real processes, of this version and earlier ones, and clients of others
# make jepsen     ten simulated days, and 90 seconds of real processes under faults
# make lint       gofmt, go vet, staticcheck, generated code up to date
# make keeper     conclave-keeper with the clouds' SDKs, against stand-ins; no part of make test
# make bench      the usual measurements (bench/README.md)
# make build      ./conclave
# make release    all binaries and packages, in dist/; KEY=FILE signs them (docs/install.md)
# make sizes      what each part of the binary costs
# make generate   the code of the .proto files, docs/reference.md, and the manifests of the Helm chart

SHELL := /bin/bash
GO ?= go
VERSION ?= $(shell git describe --always --dirty 2>/dev/null || echo unknown)
LDFLAGS := -s -w -X github.com/conclave-secrets/conclave/server.Version=$(VERSION)

# pebblegozstd: Pebble's compression in C takes a minute to compile, and the state store compresses nothing.
# The other two leave out megabytes that nothing uses: pgx's table of Go's types, and gRPC's pages for debugging.
# scripts/release and internal/testprocess have the same tags.
TAGS := pebblegozstd,nopgxregisterdefaulttypes,grpcnotrace
export GOFLAGS := $(shell $(GO) env GOFLAGS) -tags=$(TAGS)

# For tests the compiler writes nothing for debuggers, and Go's tools collect garbage less often. That saves a third of
# their time. The tests themselves run without GOGC: see TEST.
TESTING := test check lint prebuild unit race process jepsen
$(TESTING): GOFLAGS := $(GOFLAGS) -gcflags=all=-dwarf=false
$(TESTING): export GOGC := 400

# Where scripts/test-deps puts programs that Debian lacks. Those of the machine come first.
export CONCLAVE_TEST_TOOLS ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/conclave-test-tools
export PATH := $(PATH):$(CONCLAVE_TEST_TOOLS)/bin

# What is concurrent: these run under the race detector alone, in their short form. It also
# turns on the checks of internal/invariant. The state machine applies on one goroutine; what
# readers share with it is a test apart. What takes longest comes first, or one processor
# would wait for it at the end.
RACE := ./core/... ./server/... ./cluster/... ./audit ./auth/... ./storage/state ./storage/raftlog ./seal ./seal/auto ./transport/... ./client/...

# These build the binary, and run it.
PROCESS := ./internal/testprocess ./internal/testforeign ./internal/museum ./internal/surface ./ui/flows ./deploy ./jepsen/faultfs ./jepsen/real

# Tests are linked without symbols, and vetted by lint already: that is minutes on two cores.
# Those that wait for nodes do so four at a time.
TEST := -exec='env -u GOGC' -vet=off -ldflags='-s -w' -timeout 20m -parallel 4

.PHONY: test check test-deps lint race unit prebuild process jepsen build bench generate release sizes keeper

test: test-deps lint prebuild unit race process jepsen

check:
	@scripts/check $(TEST)

test-deps:
	@scripts/test-deps

lint:
	@test -z "$$(gofmt -l . | tee -a /dev/stderr)" || { echo "gofmt: the files above are not formatted"; exit 1; }
	$(GO) vet ./...
	$(GO) tool staticcheck ./...
	$(GO) run ./proto/protogen -check
	$(GO) test $(TEST) -count=1 ./internal/deptest # uncached: it looks at every package

# No test's time must cover the compiler.
prebuild:
	$(GO) run ./internal/testprocess/prebuild

unit:
	$(GO) test $(TEST) $$($(GO) list ./... | grep -vxF "$$($(GO) list $(RACE) $(PROCESS))")
	scripts/long-tests $(TEST) -- $(RACE)

race:
	CGO_ENABLED=1 $(GO) test $(TEST) -race -short $(RACE)
	CGO_ENABLED=1 $(GO) test $(TEST) -race -short -run 'RowCache|ExactlyOnce|Cascade|Snapshot' ./fsm

process: prebuild # uncached: the cache of tests does not see that the binary changed
	$(GO) test $(TEST) -short -count=1 $(PROCESS)

jepsen:
	@scripts/jepsen

build:
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o conclave ./cmd/conclave

release:
	$(GO) run ./scripts/release $(if $(KEY),-key '$(KEY)') $(if $(PLATFORMS),-platforms '$(PLATFORMS)') $(if $(MAINTAINER),-maintainer '$(MAINTAINER)')

sizes:
	@$(GO) run ./scripts/release -sizes

keeper:
	@scripts/test-keeper

bench:
	$(GO) run ./bench

generate:
	$(GO) run ./proto/protogen
	$(GO) test ./cmd/conclave -run TestReferencePage -update
	$(GO) test ./deploy -run TestManifests -update
