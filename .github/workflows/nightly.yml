name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  explore:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make setup PYTHON=python
      - name: An hour of simulator seeds that no earlier run has used
        run: |
          first=$((1000000 + GITHUB_RUN_NUMBER * 10000))
          .venv/bin/python scripts/compiled.py -m simulations run --actors --budget 3600 --seeds "$first:$((first + 9999))"
      - run: make test-random
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: simulation-traces
          path: simulation-traces
