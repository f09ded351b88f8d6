# Runs one target of the Makefile, for the other workflows.
name: make

on:
  workflow_call:
    inputs:
      target:
        type: string
        required: true

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # scripts/test-deps installs Debian's packages. Some tests need root, network namespaces and FUSE, and in CI a skip fails.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    env:
      GOTOOLCHAIN: local
      GOCACHE: /cache/build
      GOMODCACHE: /cache/mod
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v4
        with:
          path: /cache
          key: go-${{ inputs.target }}-${{ hashFiles('**/go.sum') }}
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make "$TARGET"
        env:
          TARGET: ${{ inputs.target }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: results-${{ inputs.target }}
          path: .test/*.json
          include-hidden-files: true
          if-no-files-found: ignore
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ inputs.target }}
          path: .test/logs
          include-hidden-files: true
