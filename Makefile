# Each target sets up what it needs from a bare checkout: Python 3.11 or newer, git and make.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed
USABLE := $(VENV)/.usable

.PHONY: install setup proto reference demo test test-deep test-nightly fuzz e2e bench wheel wheels lint clean

install: $(USABLE)  ## what it takes to use crdtmesh, in .venv

define make_venv
@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "Python 3.11 or newer is needed; name it with make PYTHON=..."; exit 1; }
@$(BIN)/python -m pip --version > /dev/null 2>&1 || { $(PYTHON) -m venv $(VENV) && $(BIN)/python -m pip uninstall -qq -y setuptools; }
endef

$(USABLE): pyproject.toml
	$(make_venv)
	$(BIN)/python -m pip install --no-compile --editable '.[uvloop,text]'
	@$(BIN)/python -c 'import crdtmesh.cli.node.up, crdtmesh.node.node, uvloop'  # makes the byte code of what is used
	@touch $@
	@echo "crdtmesh has plain cores here; compiled ones take less processor time: make wheel && $(BIN)/python -m pip install --force-reinstall --no-deps dist/*.whl"

setup: $(STAMP)  ## the tools of its developers, too

# The pip that comes with Python 3.11 takes half as long again for these packages, and tests use it five times more.
$(STAMP): pyproject.toml
	$(make_venv)
	$(BIN)/python -m pip install --quiet 'pip>=25'
	$(BIN)/python -m pip install --no-compile --editable '.[dev,uvloop,text]'
	@touch $@ $(USABLE)

proto: setup  ## regenerate the wire code from proto/: crdtmesh/wire/gen, and that of sdks/ with Go and npm
	$(BIN)/python scripts/generate_proto.py
	cd sdks/typescript && npm ci
	$(BIN)/python scripts/generate_sdks.py

reference: setup  ## regenerate docs/reference from the options and the .proto files
	$(BIN)/python scripts/generate_reference.py

demo: install  ## three nodes on this machine, one killed and restarted
	$(BIN)/crdtmesh demo

lint: setup
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports

test: setup
	PYTHON=$(BIN)/python scripts/test.sh

test-deep: setup  ## 100,000 examples for each data type: half an hour a type and more; TYPES=ORSet,Vote EXAMPLES=10000 BUDGET=600 for less, PART=2/3 on each of three machines; goes on where it stopped
	$(BIN)/python -m tests.deep $(if $(TYPES),--types $(TYPES)) $(if $(EXAMPLES),--examples $(EXAMPLES)) $(if $(BUDGET),--seconds $(BUDGET)) $(if $(PART),--part $(PART))
	$(if $(TYPES)$(BUDGET)$(PART),,$(BIN)/python -m tests.mutations crdts --json --resume .mutations.jsonl)

e2e: setup  ## real nodes on 3, 5 and 9 hosts of this machine, 156 cells of faults: over an hour; CELLS='3-*' BUDGET=300 for less; goes on where it stopped
	$(BIN)/python -m tests.hosts --json --results .e2e.jsonl $(if $(CELLS),--only '$(CELLS)') $(if $(BUDGET),--budget $(BUDGET))

test-nightly: setup  ## 2,000 simulated seeds, of which each marker and kind of fault needs one, and planted bugs that they must catch: hours; BUDGET=600 for a part; goes on where it stopped
	$(BIN)/python -m simulations run --seeds $(or $(SEEDS),1:2000) --require-all --resume .nightly.jsonl --json $(if $(BUDGET),--budget $(BUDGET))
	$(if $(SEEDS)$(BUDGET),,$(BIN)/python -m simulations mutations --json)

fuzz: setup  ## a minute for each parser, TARGET=replication BUDGET=3600 for one; new inputs are kept in tests/fuzz/corpus
	$(BIN)/python -m tests.fuzz --keep $(if $(TARGET),--target $(TARGET)) $(if $(BUDGET),--seconds $(BUDGET)) $(if $(SEED),--seed $(SEED))

wheel: setup  ## dist/*.whl for this platform, its cores compiled: a busy node takes half of the time; needs a C compiler, and three minutes
	CRDTMESH_COMPILE=1 $(BIN)/python -m build --wheel --no-isolation

wheels: setup  ## the same for each supported Python that is on this machine
	$(BIN)/python scripts/wheels.py

bench: setup  ## all benchmarks, JSON lines on standard output
	$(BIN)/python -m pip install --quiet --editable '.[bench]'
	$(BIN)/python -m benchmarks all --json

clean:
	rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .hypothesis dist build
