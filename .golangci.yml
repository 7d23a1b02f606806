version: "2"
run:
  timeout: 30m
  build-tags: [grpcnotrace, e2e, bench, soak, dist, kubernetes]
linters:
  default: none
  enable:
    - bodyclose
    - errcheck
    - errorlint
    - gocheckcompilerdirectives
    - govet
    - ineffassign
    - misspell
    - nilerr
    - nolintlint
    - revive
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usetesting
    - wastedassign
  settings:
    lll: # make lint applies it only to the lines that have changed since the last release
      line-length: 160
    misspell:
      ignore-rules: [mosquitto] # the MQTT broker
    errorlint:
      # Wrapping two errors of which one is only told is fine.
      errorf: true
      errorf-multi: true
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
        - name: increment-decrement
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: var-declaration
    staticcheck:
      # The names of ST are revive's; QF1001 and QF1008 are matters of taste.
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF1001, -QF1008]
  exclusions:
    generated: strict
    presets:
      # Close and the like on what was only read.
      - std-error-handling
    paths:
      - ^gen/
    rules:
      - path: _test\.go
        linters: [unparam]
formatters:
  enable:
    - gofmt
  exclusions:
    generated: strict
    paths:
      - ^gen/
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
