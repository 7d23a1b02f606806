name: checks

on:
  push:
    branches: ["**"] # release.yml calls this workflow for a tag
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        part: [quick, race, packages, system-A-Q, system-R, system-S-Z]
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    # The tests need Debian's packages and root. They create namespaces and mounts, and rely on init to reap daemons.
    # /tmp is a volume, because the container's overlay cannot be the upper layer of another one.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v6
        with:
          path: homelab # the workspace itself has another owner, so git would refuse it
          fetch-depth: 0 # the tests build the commits in test/releases.txt
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/run "$PART"
        env:
          PART: ${{ matrix.part }}
        working-directory: homelab
