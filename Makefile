# Two targets do everything on a fresh machine: `make demo` and `make test`. They install into .venv by themselves.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
INSTALLED := $(VENV)/.installed
# setuptools remarks on every editable install that a folder of the same name comes first in imports: here it is the same folder.
PIP_INSTALL := $(BIN)/python -W 'ignore:Editable installation' -m pip install --quiet --disable-pip-version-check

# Processes that start quickly: some environments forbid Python to keep its compiled bytecode, and the demo and the tests start hundreds
# of processes, each of which would compile every module again. It is kept out of the source tree.
export PYTHONDONTWRITEBYTECODE :=
export PYTHONPYCACHEPREFIX := $(abspath $(VENV))/pycache

.PHONY: demo test lint types layers unit test-matrix test-threads compiled test-compiled soak bench bench-cluster clean help

help:
	@echo "make demo   a three-node cluster from a schema file: SQL, replication, scatter and gather, shown"
	@echo "make test   lint, types, layers, unit tests, golden scripts, simulator, end-to-end tests"
	@echo "make test-matrix   every pair of types and operator, compared with the PostgreSQL in EXDBSQL_POSTGRESQL"
	@echo "make test-threads   the threading and cancellation tests; PYTHON and VENV select another interpreter"
	@echo "make soak   all interleavings; then simulator, property tests, random SQL with new seeds until stopped (Ctrl-C)"
	@echo "make bench  the embedded engine beside sqlite3, as ratios of one run; DuckDB and PostgreSQL where installed"
	@echo "make bench-cluster   commits per second of three nodes, beside other replicated stores; needs a C compiler"
	@echo "make compiled   what a commit passes through, compiled, into build/compiled (docs/compiled.md)"
	@echo "make test-compiled   the tests of the cluster once more, with that build"
	@echo "make clean  removes .venv and caches"

$(INSTALLED): pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(0 if sys.version_info >= (3, 11) else "exdbsql needs Python 3.11 or later; %s is %s. Set PYTHON=/path/to/python3.11" % (sys.executable, sys.version.split()[0]))'
	@$(PYTHON) -c 'import venv, ensurepip' || { echo "this Python has no venv module; on Debian: apt-get install python3-venv"; exit 1; }
	@echo "installing into $(VENV) (once)"
	@$(PYTHON) -m venv $(VENV)
	@$(PIP_INSTALL) --upgrade pip setuptools
	@$(PIP_INSTALL) --editable '.[dev]'
	@$(PIP_INSTALL) --only-binary :all: 'mpi4py>=4.0' mpich || echo "going on without MPI: no wheels for this system; its tests are skipped"
	@touch $@

demo: $(INSTALLED)
	@$(BIN)/python examples/demo.py

test: lint types layers unit

lint: $(INSTALLED)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(INSTALLED)
	$(BIN)/mypy

layers: $(INSTALLED)
	$(BIN)/lint-imports

unit: $(INSTALLED)
	@test -n "$$EXDBSQL_POSTGRESQL" || echo "EXDBSQL_POSTGRESQL is not set: tests that need that server are skipped"
	$(BIN)/python -m pytest -q -n 2 --dist worksteal

test-matrix: $(INSTALLED)
	@test -n "$$EXDBSQL_POSTGRESQL" || { echo "set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL server"; exit 1; }
	EXDBSQL_MATRIX=all $(BIN)/python -m pytest -q tests/differential/test_coercion_matrix.py

test-threads: $(INSTALLED)
	$(BIN)/python -m pytest -q -n 2 --dist worksteal -m threads

# In a folder of its own, so that the checkout stays pure Python; a copy of all modules, the compiled ones beside their source.
COMPILED := build/compiled
WITH_COMPILED := PYTHONPATH=$(CURDIR)/$(COMPILED)

$(COMPILED)/.built: $(INSTALLED) setup.py $(shell find exdbsql engine cluster schema shell -name '*.py')
	@echo "compiling into $(COMPILED), which takes some minutes"
	@rm -rf build
	@EXDBSQL_COMPILE=1 $(BIN)/python setup.py --quiet build --build-lib $(COMPILED)
	@touch $@

compiled: $(COMPILED)/.built

INTERLEAVED := tests/exdbsql/session/test_commit_during_a_read.py tests/exdbsql/session/test_interleaved_transactions.py

test-compiled: $(COMPILED)/.built
	$(WITH_COMPILED) $(BIN)/exdbsql --version | grep compiled
	$(WITH_COMPILED) $(BIN)/pytest -q -n 2 --dist worksteal -m "not patches" tests/test_compiled.py tests/engine/txn/test_certification.py tests/cluster tests/e2e tests/histories $(INTERLEAVED)

soak: $(INSTALLED)
	$(BIN)/python -m pytest -q -n 2 -m soak $(INTERLEAVED) tests/engine/query/codegen/test_renaming.py
	$(BIN)/python -m tests.soak

bench: $(INSTALLED)
	@$(PIP_INSTALL) --editable '.[bench]' || echo "going on without the drivers of other databases"
	$(BIN)/python benchmarks/embedded.py --others

bench-cluster: $(COMPILED)/.built
	@$(PIP_INSTALL) --editable '.[bench]'
	$(BIN)/python benchmarks/cluster.py --compiled

clean:
	rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .hypothesis build *.egg-info
