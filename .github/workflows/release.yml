# Builds a release: a compiled wheel for each platform and Python version, a pure-Python wheel for
# all others, and Linux packages. `./dev wheel` installs and tests each wheel that it builds.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch: # builds the files and attaches them to the run, but never publishes

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  plain:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - run: ./dev wheel --plain
      - uses: actions/upload-artifact@v4
        with:
          name: plain
          path: dist/*-none-any.whl
          if-no-files-found: error

  linux:
    strategy:
      fail-fast: false
      matrix:
        machine:
          - { runner: ubuntu-24.04, image: manylinux_2_28_x86_64 }
          - { runner: ubuntu-24.04-arm, image: manylinux_2_28_aarch64 }
        python: [cp311-cp311, cp312-cp312, cp313-cp313, cp314-cp314]
    runs-on: ${{ matrix.machine.runner }}
    container: quay.io/pypa/${{ matrix.machine.image }}
    steps:
      - uses: actions/checkout@v4
      - run: /opt/python/${{ matrix.python }}/bin/python ./dev wheel
      - run: ls dist/*-manylinux_*.whl # fails if the wheel got a non-portable platform tag
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.machine.image }}-${{ matrix.python }}
          path: dist/*-manylinux_*.whl
          if-no-files-found: error

  macos:
    strategy:
      fail-fast: false
      matrix:
        machine:
          - { runner: macos-15, arch: arm64 }
          - { runner: macos-15-intel, arch: x86_64 }
        python: ["3.11", "3.12", "3.13", "3.14"]
    runs-on: ${{ matrix.machine.runner }}
    env:
      # These Pythons are universal2 builds, so both runners would otherwise build the same wheel.
      ARCHFLAGS: -arch ${{ matrix.machine.arch }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - run: python ./dev wheel
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.machine.runner }}-${{ matrix.python }}
          path: dist/*-macosx_*_${{ matrix.machine.arch }}.whl
          if-no-files-found: error

  packages:
    needs: linux
    strategy:
      fail-fast: false
      matrix:
        machine:
          # The oldest runners: pip picks dependency wheels for the runner's glibc, and the
          # packages then require at least that version.
          - { runner: ubuntu-22.04, image: manylinux_2_28_x86_64 }
          - { runner: ubuntu-22.04-arm, image: manylinux_2_28_aarch64 }
        python: ["3.11", "3.12", "3.13"]
    runs-on: ${{ matrix.machine.runner }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/download-artifact@v4
        with:
          path: wheels
          pattern: ${{ matrix.machine.image }}-*
          merge-multiple: true
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends rpm
      - run: ./dev package wheels/*-cp"$(echo ${{ matrix.python }} | tr -d .)"-*.whl
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.machine.image }}-${{ matrix.python }}
          path: |
            dist/*.deb
            dist/*.rpm
          if-no-files-found: error

  publish:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: [test, plain, linux, macos, packages]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: dist
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/*
        env:
          GH_TOKEN: ${{ github.token }}
