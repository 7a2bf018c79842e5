name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  quick:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests run earlier releases from the history
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make test PYTHON=python

  # Much of `make test` needs Linux. These are the tests that Linux runs with a simulated macOS, and the portable suites.
  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make setup PYTHON=python
      - run: .venv/bin/python -m pytest -q tests/e2e/deployment/test_macos.py
      - run: .venv/bin/python -m pytest -q -n auto tests/property tests/simulation/test_seeds.py

  # No node runs here, so this only checks that the client loads and gets as far as connecting.
  windows:
    runs-on: windows-latest
    timeout-minutes: 15
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install .
      - run: python -P -c "from crdtmesh.sdk import Client, Host, sync"
      - run: (crdtmesh status --timeout 10 2>&1 || true) | grep "start a node" # a refusal takes two seconds
      - run: (crdtmesh up 2>&1 || true) | grep WSL

  all:
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/run, make test-long TESTS_REQUIRE_TOOLS=1]
    runs-on: ubuntu-latest
    container:
      image: python:3.15-bookworm
      options: --init --privileged # tests create network namespaces
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-go@v6
        with:
          go-version-file: sdks/go/go.mod
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
      - run: ${{ matrix.command }}
