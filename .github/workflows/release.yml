# A tag v1.2.3 builds the wheels and the image, and drafts a release with them. See CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  source:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - name: The tag is the version in the sources
        run: python3 scripts/set_version.py "${GITHUB_REF_NAME#v}" && git diff --exit-code
      - name: The source archive, and a plain wheel for all other platforms
        run: pipx run build
      - uses: actions/upload-artifact@v6
        with:
          name: dist-source
          path: dist

  wheels:
    needs: source
    strategy:
      matrix:
        os: [ubuntu-latest, ubuntu-24.04-arm, macos-latest]
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v5
      - run: pipx run --spec 'cibuildwheel>=3.2,<4' cibuildwheel --output-dir dist
        env:
          CIBW_BUILD: cp315-*
          CIBW_SKIP: "*-musllinux_*"
          CIBW_ENVIRONMENT: CRDTMESH_COMPILE=1
          CIBW_TEST_COMMAND: crdtmesh demo --seconds 5
      - uses: actions/upload-artifact@v6
        with:
          name: dist-${{ matrix.os }}
          path: dist

  image:
    needs: source
    strategy:
      matrix:
        include:
          - {architecture: amd64, os: ubuntu-latest}
          - {architecture: arm64, os: ubuntu-24.04-arm}
    runs-on: ${{ matrix.os }}
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v5
      - run: podman build --file deploy/Containerfile --tag "crdtmesh:${GITHUB_REF_NAME#v}" .
      - name: The image starts a node
        run: |
          podman run --detach --name node "crdtmesh:${GITHUB_REF_NAME#v}"
          trap 'podman logs node' EXIT
          timeout 120 sh -c 'until podman exec node crdtmesh status; do sleep 2; done'
          podman stop node
      - run: |
          mkdir dist
          podman save "crdtmesh:${GITHUB_REF_NAME#v}" | gzip >"dist/crdtmesh-image-$GITHUB_REF_NAME-$ARCHITECTURE.tar.gz"
      - uses: actions/upload-artifact@v6
        with:
          name: dist-image-${{ matrix.architecture }}
          path: dist

  draft:
    needs: [wheels, image]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - name: Take this release's section of the changelog
        run: awk '/^## / { section++; next } section == 1' CHANGELOG.md >notes.md
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}
