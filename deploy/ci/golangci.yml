# The settings of golangci-lint for lint.sh. Only linters whose findings are nearly always worth a change belong here.
version: "2"

run:
  relative-path-mode: wd
  allow-parallel-runners: true

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - bodyclose
    - copyloopvar
    - durationcheck
    - errorlint
    - gocheckcompilerdirectives
    - makezero
    - nilnesserr
    - nolintlint
    - reassign
    - unconvert
    - wastedassign
  settings:
    errorlint:
      errorf: false # %v instead of %w is how a cause is kept out of the API
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022] # as go tool staticcheck
  exclusions:
    presets:
      - std-error-handling # unchecked Close, Flush, Remove and printing

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
