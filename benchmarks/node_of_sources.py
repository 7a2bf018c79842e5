"""`python -m benchmarks.node_of_sources up ... FOLDER`: runs a node from the sources in that folder."""

import runpy
import sys

if __name__ == "__main__":
    sys.path.insert(0, sys.argv.pop())
    runpy.run_module("crdtmesh.cli", run_name="__main__")
