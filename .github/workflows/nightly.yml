name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The Makefile names the parts of "make test-all", so a new shard needs no change here.
  plan:
    runs-on: ubuntu-latest
    outputs:
      parts: ${{ steps.parts.outputs.json }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - id: parts
        shell: bash
        run: |
          json=$(make --silent parts | jq --raw-input --compact-output 'split(" ")')
          echo "json=$json" >>"$GITHUB_OUTPUT"

  part:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.plan.outputs.parts) }}
    uses: ./.github/workflows/make.yml
    with:
      target: ${{ matrix.target }}

  # One part may leave a test to another. This job fails if no part has run it, as "make test-all" does.
  summary:
    needs: [plan, part]
    if: ${{ !cancelled() }}
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/download-artifact@v5
        with:
          pattern: results-{${{ join(fromJSON(needs.plan.outputs.parts), ',') }}}
          path: .test
          merge-multiple: true
      - run: make summary
      - if: ${{ !cancelled() }}
        run: cat .test/summary.txt

  other:
    strategy:
      fail-fast: false
      matrix:
        target: [vuln, soak]
    uses: ./.github/workflows/make.yml
    with:
      target: ${{ matrix.target }}
