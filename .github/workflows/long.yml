name: long tests

on:
  workflow_call:
    inputs:
      target:
        description: a target of the Makefile
        type: string
        required: true

permissions:
  contents: read

jobs:
  # The same machine as in checks.yml, which gives the reasons.
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v6
        with:
          path: homelab
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: make test-deps
        working-directory: homelab
      - run: make "$TARGET"
        env:
          TARGET: ${{ inputs.target }}
          NO_SKIPS: 1
        working-directory: homelab
