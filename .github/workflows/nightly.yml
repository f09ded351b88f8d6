name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, vuln, soak]
    uses: ./.github/workflows/make.yml
    with:
      target: ${{ matrix.target }}
