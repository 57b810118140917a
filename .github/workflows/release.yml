# Builds and publishes a release: the sdist, a compiled wheel for each platform, a pure-Python
# wheel for all others, the Linux packages, the container image and the Helm chart.
# `./dev release` runs the same steps locally. CONTRIBUTING.md has the one-time setup.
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
    with:
      tier: release

  sdist:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.15"
      - run: python ./dev release sdist
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: pypi-sdist
          path: dist/*
          if-no-files-found: error

  linux:
    needs: sdist
    strategy:
      fail-fast: false
      matrix:
        machine:
          - runner: ubuntu-24.04
            arch: amd64
            image: quay.io/pypa/manylinux_2_28_x86_64@sha256:0c87ccb5996dab6c3b7612ee4fda7b80c4ab3c44a86c2541e4a872afdf4f131b # 2026.08.15-1
          - runner: ubuntu-24.04-arm
            arch: arm64
            image: quay.io/pypa/manylinux_2_28_aarch64@sha256:561427136aabf3787bffb294b3515748241e0962d1527ae28bea1e076bfb9d99 # 2026.08.15-1
    runs-on: ${{ matrix.machine.runner }}
    container: ${{ matrix.machine.image }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: pypi-sdist
          path: dist
      - run: python3.15 ./dev release wheel
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: pypi-linux-${{ matrix.machine.arch }}
          path: dist/*-manylinux_*.whl # PyPI rejects the tag `linux`
          if-no-files-found: error

  macos:
    needs: sdist
    runs-on: macos-15
    env:
      ARCHFLAGS: -arch arm64 # this Python would otherwise also build for Intel
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.15"
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: pypi-sdist
          path: dist
      - run: python ./dev release wheel
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: pypi-macos
          path: dist/*-macosx_*_arm64.whl
          if-no-files-found: error

  packages:
    needs: linux
    strategy:
      fail-fast: false
      matrix:
        machine:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.machine.runner }}
    container:
      # The packages are tested on Debian hosts in namespaces. test.yml explains these options.
      image: python:3.15-bookworm
      options: --init --privileged --cgroupns=host --volume /dev:/dev --volume /tmp
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD" # the runner's user owns the checkout
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: pypi-linux-${{ matrix.machine.arch }}
          path: dist
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: apt-get update && apt-get install -y --no-install-recommends debootstrap iproute2 rpm
      - run: ./dev release packages
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages-${{ matrix.machine.arch }}
          path: |
            dist/*-linux-*.tar.gz
            dist/*.deb
            dist/*.rpm
          if-no-files-found: error

  image:
    strategy:
      fail-fast: false
      matrix:
        machine:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.machine.runner }}
    env:
      ARCH: ${{ matrix.machine.arch }}
      ETCD_ROOT_PASSWORD: only-for-this-test
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: >-
          docker build -t petcd -t "petcd:$ARCH" -f Containerfile --build-arg PETCD_COMPILE=profile
          --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - name: Test the image with Compose
        working-directory: deploy
        run: |
          trap 'docker compose logs --tail 30' ERR
          docker compose up --detach --no-build --wait --wait-timeout 180
          docker compose exec -T petcd-0 etcdctl --user "root:$ETCD_ROOT_PASSWORD" put key value
      - run: docker save --output "image-$ARCH.tar" "petcd:$ARCH"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: image-${{ matrix.machine.arch }}
          path: image-*.tar
          if-no-files-found: error

  chart:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.15"
      - run: python ./dev release chart
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: chart
          path: dist/*.tgz
          if-no-files-found: error

  # The two jobs that may publish do not check out or run the repository's code.
  pypi:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: [test, sdist, linux, macos, packages, image, chart]
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write # trusted publishing
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: pypi-*
          path: dist
          merge-multiple: true
      - uses: pypa/gh-action-pypi-publish@dc37677b2e1c63e2034f94d8a5b11f265b73ba33 # v1.14.2

  github:
    needs: pypi
    runs-on: ubuntu-24.04
    permissions:
      contents: write # the release
      packages: write # the image and the chart
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: dist
          merge-multiple: true
      - name: Publish the image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          trap 'docker logout ghcr.io' EXIT
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for arch in amd64 arm64; do
            docker load --input "dist/image-$arch.tar"
            docker tag "petcd:$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Publish the chart
        run: |
          trap 'helm registry logout ghcr.io' EXIT
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push dist/*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/*.{tar.gz,whl,deb,rpm,tgz}
