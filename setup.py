"""Builds exdbsql; with ``EXDBSQL_COMPILE=1`` the commit path is compiled with mypyc (docs/compiled.md).

All other package metadata is in pyproject.toml.
"""

import os
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

COMPILED = {
    "exdbsql/cluster/core": "ballot bootstrap describe elections entries follower invariants leader leases lineage log "
    "membership message_codec persistence phases progress quorum raft read_index ready recovery "
    "settings watermarks",
    "exdbsql/cluster/host": "apply_wait current_reads listener node proposals read_calls ready_loop runtime window",
    "exdbsql/cluster/replica": "agreements deduplication fencing machine outbox replica status",
    "exdbsql/cluster/threads": "fine_timer io_lock polled_connections poller request_queue self_pipe socket_calls",
    "exdbsql/cluster/transport": "channels link peer tcp wire",
    "exdbsql/engine": "database",
    "exdbsql/engine/mvcc": "reservations snapshots table versions",
    "exdbsql/engine/txn": "certification commits foreign_keys state write_set",
    "exdbsql/replication": "commit_ids detachment replicator state_machine",
    "exdbsql/schema/base": "gc_untracking packers",
    "exdbsql/schema/types": "codec",
    "exdbsql/session": "commits concurrency_guard consistency pipeline plans transaction_block utilities",
}
"""Modules by folder. Modules that declare named tuples validated by their annotations are not compiled. Neither are
modules with classes that applications subclass."""


class CompiledBuild(build_ext):
    """Runs mypyc only at build time, because pip requests the metadata several times before that.

    The C files are compiled in parallel, which setuptools does not do.
    """

    def run(self) -> None:
        self.distribution.ext_modules = self.extensions = extensions()
        self.swig_opts = None  # finalize_options cannot read what it has made of it
        self.finalize_options()
        super().run()

    def build_extensions(self) -> None:
        compiler: Any = self.compiler
        compile_one, link = compiler._compile, compiler.link_shared_object
        objects: list[Future[None]] = []

        def link_when_compiled(*arguments: Any, **options: Any) -> None:
            while objects:
                objects.pop().result()
            link(*arguments, **options)

        with ThreadPoolExecutor(os.cpu_count()) as pool:
            compiler._compile = lambda *arguments: objects.append(pool.submit(compile_one, *arguments))
            compiler.link_shared_object = link_when_compiled
            super().build_extensions()


def extensions() -> list[Extension]:
    """The extension modules built from COMPILED."""
    from mypyc.build import mypycify

    files = [f"{folder}/{name}.py" for folder, names in COMPILED.items() for name in names.split()]
    missing = [file for file in files if not Path(file).exists()]
    if missing:
        sys.exit(f"setup.py names modules that are not there: {', '.join(missing)}")
    options = [
        "--config-file=",
        "--ignore-missing-imports",
    ]  # pip builds where nothing that exdbsql depends on is installed
    compiled = mypycify([*options, *files], group_name="exdbsql", multi_file=True, opt_level="2", debug_level="0")
    # Optional: some systems have no such sockets, and it is quicker with it, not different.
    return [*compiled, Extension("exdbsql.schema.c_calls", ["schema/c_calls.c"], optional=True)]


if os.environ.get("EXDBSQL_COMPILE"):
    setup(
        ext_modules=[Extension("exdbsql", [])],  # so that the package counts as one for this system; see CompiledBuild
        cmdclass={"build_ext": CompiledBuild},
        setup_requires=[] if find_spec("mypyc") else ["mypy>=1.13,<2.6"],
    )
else:
    setup()
