name: homelab
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  plan:
    if: github.event_name == 'pull_request'
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v6
      - env:
          ACCESS: ${{ secrets.HLCTL_PLAN }}
        run: |
          echo "$ACCESS" | base64 -d | tar xz -C "$RUNNER_TEMP"
          hlctl --config "$RUNNER_TEMP/hlctl.yaml" plan -f homelab.yaml || [ $? -eq 2 ]
  apply:
    if: github.event_name == 'push'
    runs-on: self-hosted
    environment: production
    concurrency: homelab
    steps:
      - uses: actions/checkout@v6
      - env:
          ACCESS: ${{ secrets.HLCTL_APPLY }}
        run: |
          echo "$ACCESS" | base64 -d | tar xz -C "$RUNNER_TEMP"
          hlctl --config "$RUNNER_TEMP/hlctl.yaml" apply -f homelab.yaml --yes
