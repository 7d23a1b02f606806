name: weekly

on:
  schedule:
    - cron: "43 1 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  weekly:
    strategy:
      fail-fast: false
      matrix:
        target: [bench, bench-kubernetes, soak, years]
    uses: ./.github/workflows/long.yml
    with:
      target: ${{ matrix.target }}
