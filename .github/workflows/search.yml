# Tries new seeds and fuzzes each night. A failure prints the command that repeats it.
name: search

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: golang:1.27-bookworm
      # As in ci.yml.
      options: --privileged --init --tmpfs /dev/shm:exec
    steps:
      - uses: actions/checkout@v4
        with:
          # Some tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: deploy/ci/search.sh 90m
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures
          path: |
            /tmp/gulm-search-*.log
            **/testdata/fuzz
