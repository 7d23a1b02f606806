name: release check

on:
  workflow_call:

permissions:
  contents: read

jobs:
  # The Makefile has the list of parts.
  parts:
    runs-on: ubuntu-24.04
    outputs:
      targets: ${{ steps.list.outputs.targets }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: echo "targets=$(make -s release-parts | jq -Rc 'split(" ")')" >> "$GITHUB_OUTPUT"

  check:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.parts.outputs.targets) }}
    uses: ./.github/workflows/long.yml
    with:
      target: ${{ matrix.target }}
