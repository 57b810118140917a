# Runs each part of a tier of .ci/run as a job: the gate for each change, the full tier daily, and
# the release tier for release.yml.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_call:
    inputs:
      tier: { type: string, required: true }

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        env:
          TIER: ${{ inputs.tier || (github.event_name == 'schedule' && 'full' || 'gate') }}
        run: |
          names=$(.ci/run --list "$TIER" | awk '{print $2}' | jq -Rnc '[inputs]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  test:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # .ci/run installs Debian packages as root. --init reaps the processes that tests kill.
      # The tests mount disks, and create namespaces and cgroups.
      image: python:${{ matrix.python }}-bookworm
      options: --init --privileged --shm-size=1g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # some tests run the code of release 0.1.0
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/etcd_releases/3.7/go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: "20"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory '*' # the runner's user owns the checkout
      - run: bash .ci/run ${{ matrix.part }}
