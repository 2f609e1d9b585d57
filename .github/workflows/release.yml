# Runs the suites of deploy/ci/release-check.sh side by side, each on a machine of its own: every Saturday the weekly
# ones, and on request those of a release.
name: release

on:
  schedule:
    - cron: "43 1 * * 6"
  workflow_dispatch:
    inputs:
      suites:
        description: Suites or groups, such as weekly. Leave it empty for those that a release needs.

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        shell: bash
        env:
          SUITES: ${{ github.event_name == 'schedule' && 'weekly' || inputs.suites }}
        run: |
          read -ra chosen <<<"$SUITES"
          suites=$(deploy/ci/release-check.sh list "${chosen[@]}" | jq --raw-input --null-input --compact-output '[inputs | split(" ")[0]]')
          echo "suites=$suites" >>"$GITHUB_OUTPUT"

  suite:
    needs: list
    name: ${{ matrix.suite }}
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    # The machine is that of ci.yml, which gives the reasons.
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --tmpfs /dev/shm:exec
      volumes:
        - /dev:/dev
        - /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - env:
          CHOSEN: ${{ matrix.suite }}
        run: .ci/run release "$CHOSEN"
