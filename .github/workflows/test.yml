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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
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
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # .ci/run installs Debian packages as root. The tests mount disks, and create namespaces.
      # --init          reaps the processes that tests kill.
      # --cgroupns      lets Podman limit memory, which the container's own root cgroup forbids.
      # /dev            has the loop devices that are created after the container has started.
      # other volumes   hold overlays, which Linux rejects on the container's own overlay.
      image: python:3.15-bookworm
      options: >-
        --init --privileged --cgroupns=host
        --volume /dev:/dev --volume /tmp --volume /var/lib/containers
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # some tests run the code of the previous release
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: faults/go_writer/go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: git config --global --add safe.directory '*' # the runner's user owns the checkout
      - run: bash .ci/run "$PART"
        env:
          PART: ${{ matrix.part }}
