"""What all tests share: those that run long wait until asked for, property tests draw the same values in every run, and no two tests that
run at the same time use the same ports."""

import dataclasses
import gc
import os
import signal
import socket
import sys
import tempfile
import tracemalloc
from pathlib import Path

import pytest
from hypothesis import settings

import exdbsql  # noqa: F401 - before the folder of that name beside this file can be taken for it
from exdbsql.engine.disk.binding import HAS_ROCKSDB
from exdbsql.engine.disk.scrub import Scrub
from exdbsql.engine.mvcc import old_snapshots, staged_batch
from exdbsql.engine.placement import settings as storage_settings
from exdbsql.engine.txn.large import spilling
from exdbsql.schema.memory.collector import paused_collections

SOAK_TIMEOUT_S = 900
HERE = Path(__file__).parent
# Behind the package, which tests/exdbsql must not hide. examples/ is no package either: the tests use its modules as a reader would.
sys.path += [str(HERE), str(HERE.parent / "examples")]

import advisory_failures
import sampling
import tiny_batches

import hang_watchdog
import loopback

# These tests need other programs, and run only if the command line names them.
collect_ignore = ["clients", "containers", "debezium", "integrations", "object_store"]

# Without keys, the client of an object store asks a metadata address. It loads only where no packet can leave.
if [name for _, name in socket.if_nameindex()] != ["lo"]:
    sys.modules["obstore"] = None

SYSTEM_TESTS = (
    "tests/cluster/host/",
    "tests/cluster/test_parameter_effects.py",
    "tests/compatibility/",
    "tests/definitions/",
    "tests/disk_faults/",
    "tests/e2e/",
    "tests/exdbsql/archive/",
    "tests/exdbsql/auth/test_login_in_cluster.py",
    "tests/exdbsql/client/test_failover.py",
    "tests/exdbsql/daemon/",
    "tests/exdbsql/database/test_exchange_schedule.py",
    "tests/exdbsql/database/test_removed_databases.py",
    "tests/exdbsql/dbapi/test_async_cluster.py",
    "tests/exdbsql/replication/",
    "tests/exdbsql/session/test_consistency.py",
    "tests/exdbsql/session/test_current_reads.py",
    "tests/exdbsql/session/test_default_reads.py",
    "tests/exdbsql/sharing/test_shared_folders.py",
    "tests/exdbsql/sharing/test_shared_names.py",
    "tests/exdbsql/test_mpi.py",
    "tests/exdbsql/testing/",
    "tests/isolation/",
    "tests/schedules/",
    "tests/shell/",
    "tests/soak/",
)
# `make test` runs these all the same, to cover the releases' programs and data, the manual, a cluster and the shell.
QUICK_SYSTEM_TESTS = (
    "tests/compatibility/test_containment.py",
    "tests/compatibility/test_public_interface.py",
    "tests/compatibility/test_stored_data.py",
    "tests/e2e/test_reference_pages.py",
    "tests/exdbsql/replication/test_three_nodes.py",
    "tests/shell/render/",
    "tests/shell/test_cli.py",
)

# A shell has its background jobs ignore Ctrl-C, and the programs that they start inherit that; the tests press it.
signal.signal(signal.SIGINT, signal.default_int_handler)

# A stretch for each worker of pytest-xdist: a node that is down for a moment finds its port free when it comes back.
WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
WORKERS = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
WORKER %= WORKERS  # A worker that replaces a crashed one has a higher number.
loopback.PORTS = loopback.PORTS[WORKER * len(loopback.PORTS) // WORKERS :][: len(loopback.PORTS) // WORKERS]

# A run tells of the change that is tested, not of luck: what is drawn follows from the test alone. `make soak` draws at random.
settings.register_profile("reproducible", derandomize=True, deadline=None)
settings.register_profile("soak", derandomize=False, deadline=None, max_examples=1000, database=None, print_blob=True)
settings.load_profile("reproducible")  # --hypothesis-profile on the command line comes later

if IS_ON_DISK := os.environ.get("EXDBSQL_TEST_STORAGE") == "disk":
    storage_settings.DEFAULT = storage_settings.StorageSettings("disk", cache=1 << 20)
    os.environ.update(EXDBSQL_DATABASE_STORAGE="disk", EXDBSQL_DATABASE_DISK_CACHE="1MB")  # for servers
    old_snapshots.REVIEW_BYTES = 1
    tiny_batches.use()
if spill_bytes := os.environ.get("EXDBSQL_TEST_SPILL_BYTES"):
    storage_settings.DEFAULT = dataclasses.replace(storage_settings.DEFAULT, spill=int(spill_bytes))
    spilling.UNMEASURED_ROWS = staged_batch.FEW_ROWS = 0

# tracemalloc counts all threads, so a measurement would include the buffers of any scrub that is due.
_scrub_step = Scrub.step
Scrub.step = lambda scrub, rocks: 1.0 if tracemalloc.is_tracing() else _scrub_step(scrub, rocks)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if IS_ON_DISK and item.get_closest_marker("memory_store"):
        pytest.skip("it tests the store in memory")
    if not HAS_ROCKSDB and item.get_closest_marker("rocksdb"):
        pytest.skip("it needs rocksdict")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call: pytest.CallInfo):
    """Without rocksdict, a test whose request for a table on disk is refused counts as skipped."""
    if not HAS_ROCKSDB and call.excinfo and "needs the package rocksdict" in str(call.excinfo.value):
        call.excinfo = pytest.CallInfo.from_call(lambda: pytest.skip("it needs rocksdict"), call.when).excinfo
    return (yield)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(hang_watchdog.Watchdog())
    config.pluginmanager.register(sampling)
    descriptor, path = tempfile.mkstemp(prefix="exdbsql-advisory-")
    os.close(descriptor)
    config.add_cleanup(Path(path).unlink)
    os.environ[advisory_failures.VARIABLE] = path
    advisory_failures.record()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown():
    yield
    if logged := advisory_failures.take():
        pytest.fail(logged, pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    with paused_collections():
        return (yield)


@pytest.fixture(autouse=True, scope="module")
def _frozen_survivors() -> None:
    """Modules, tests and reports stay to the end. Each full collection would visit them all, while the nodes of this process stand still.

    Freezing once is not enough, because `serve()` and some tests unfreeze everything."""
    gc.collect()
    gc.freeze()


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.nodeid.startswith(SYSTEM_TESTS) and not item.nodeid.startswith(QUICK_SYSTEM_TESTS):
        item.add_marker(pytest.mark.system)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """`-m soak` runs those that run long; without it they are not counted among the tests of a run."""
    long = [item for item in items if item.get_closest_marker("soak") is not None]
    if "soak" in (config.getoption("-m") or ""):
        for item in long:
            if item.get_closest_marker("timeout") is None and config.getoption("timeout") is None:
                item.add_marker(pytest.mark.timeout(SOAK_TIMEOUT_S))
    elif long:
        items[:] = [item for item in items if item.get_closest_marker("soak") is None]
        config.hook.pytest_deselected(items=long)
