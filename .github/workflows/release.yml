# Builds a release: a compiled wheel for each platform and Python version, a pure-Python wheel for
# all others, Linux packages, the container image and the Helm chart.
# `./dev wheel` installs and tests each wheel that it builds.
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

  plain:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: ./dev wheel --plain
      - uses: actions/upload-artifact@v6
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
      - uses: actions/checkout@v6
      - run: /opt/python/${{ matrix.python }}/bin/python ./dev wheel
      - run: ls dist/*-manylinux_*.whl # fails if the wheel got a non-portable platform tag
      - uses: actions/upload-artifact@v6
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
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: python ./dev wheel
      - uses: actions/upload-artifact@v6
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
          - { runner: ubuntu-24.04, image: manylinux_2_28_x86_64 }
          - { runner: ubuntu-24.04-arm, image: manylinux_2_28_aarch64 }
        python: ["3.11", "3.12", "3.13"]
    runs-on: ${{ matrix.machine.runner }}
    # The oldest supported Debian: pip picks dependency wheels for this system's glibc, and the
    # packages can then require that version.
    container: python:${{ matrix.python }}-bookworm
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$PWD" # the runner's user owns the checkout
      - uses: actions/download-artifact@v7
        with:
          path: wheels
          pattern: ${{ matrix.machine.image }}-*
          merge-multiple: true
      - run: apt-get update && apt-get install -y --no-install-recommends rpm
      - run: ./dev package wheels/*-cp"$(echo ${{ matrix.python }} | tr -d .)"-*.whl
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.machine.image }}-${{ matrix.python }}
          path: |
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
      - uses: actions/checkout@v6
      - run: >-
          docker build -t petcd -t "petcd:$ARCH" -f Containerfile
          --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - name: Test the image with Compose
        working-directory: deploy
        run: |
          trap 'docker compose logs --tail 30' ERR
          docker compose up --detach --no-build --wait --wait-timeout 180
          docker compose exec -T petcd-0 etcdctl --user "root:$ETCD_ROOT_PASSWORD" put key value
      - run: docker save --output "image-$ARCH.tar" "petcd:$ARCH"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.machine.arch }}
          path: image-*.tar
          if-no-files-found: error

  chart:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - name: Package the chart, with the published image as its default
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          version=$(PYTHONPATH=src python3 -c 'import petcd; print(petcd.__version__)')
          sed -i "s|^  repository: petcd|  repository: $image|" deploy/helm/petcd/values.yaml
          helm package deploy/helm/petcd --version "$version" --app-version "$version" -d dist
          helm template dist/*.tgz | grep -F "$image:$version"
      - uses: actions/upload-artifact@v6
        with:
          name: chart
          path: dist/*.tgz
          if-no-files-found: error

  publish:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: [test, plain, linux, macos, packages, image, chart]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v7
        with:
          path: dist
          merge-multiple: true
      - name: Check that the tag names petcd's version
        run: ls "dist/petcd-${GITHUB_REF_NAME#v}.tgz"
      - name: Publish the image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for arch in amd64 arm64; do
            docker load --input "dist/image-$arch.tar"
            docker tag "petcd:$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Publish the chart
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push dist/*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/*.{whl,deb,rpm,tgz}
