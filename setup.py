"""Builds exdbsql; with ``EXDBSQL_COMPILE=1`` what a commit passes through is compiled with mypyc (docs/compiled.md).

All else about the package stands in pyproject.toml.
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
    "exdbsql/cluster/core": "ballot core describe elections entries following founding invariants leading lineage log membership message_codec "
    "phases progress quorum ready recovery saving settings",
    "exdbsql/cluster": "agreements bell duplicates everywhere fencing fine_timer handoff helm lanes lateness lines link listener lookout machine node outbox peer proposals pump "
    "replica replica_status runtime socket_calls transport_tcp window wire",
    "exdbsql/engine": "certification commits database references reservations single_row snapshots table versions write_set",
    "exdbsql/schema": "codec packers untracking",
    "exdbsql": "applied_log commit_names detachment guarantees replication session session_commits session_definitions transaction_block "
    "turns",
}
"""Folder → modules. Those that declare named tuples which are checked by their types stay as they are, and so do those that the
application's objects inherit from."""


class CompiledBuild(build_ext):
    """Has mypyc write the extension when it is to be built, and no earlier: pip asks for metadata several times before.

    The files are compiled side by side, where setuptools takes one after another.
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
    """What the modules above become."""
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
