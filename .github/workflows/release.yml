name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/checks.yml

  release-check:
    uses: ./.github/workflows/release-check.yml

  publish:
    needs: [checks, release-check]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # a release takes nothing from other runs
      # The tag is named, because git describe may choose another tag of the same commit.
      - run: make dist-all VERSION="$GITHUB_REF_NAME"
      - run: make publish VERSION="$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
