# Runs the gate. Its steps are in .ci/run and deploy/ci/check.sh; this file only provides the machine.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    # The container is privileged, so use only runners that are discarded after the job.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # Root on Debian 12, with Go and git.
      image: golang:1.27-bookworm
      # --privileged: tests create namespaces, mounts and network devices.
      # --init: tests wait for orphaned processes to be reaped.
      # /dev/shm: User-Mode Linux keeps its memory there, and executes it.
      options: --privileged --init --tmpfs /dev/shm:exec
      volumes:
        # Loop devices that are created after the container has started.
        - /dev:/dev
        # Tests put the upper layers of overlay mounts there, which the container's own overlay cannot hold.
        - /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          # Lint and the compatibility checks read earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: .ci/run
