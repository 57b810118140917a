# Runs .ci/run on the oldest and the newest supported Python. release.yml calls this workflow.
name: test

on:
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # .ci/run installs Debian packages as root. --init reaps the processes that tests kill.
      image: python:${{ matrix.python }}-bookworm
      options: --init --shm-size=1g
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
      - run: bash .ci/run
