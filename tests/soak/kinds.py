"""The kinds of soak tests. Each is a shell command that starts pytest."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
PYTEST = f"{shlex.quote(os.path.relpath(sys.executable, ROOT))} -m pytest"
WITH_OWN_TARGET = ("clients", "containers", "debezium")


@dataclass(frozen=True)
class Kind:
    name: str
    command: str
    """SEED stands for a number that is new in each pass through the list of tests."""
    paths: Sequence[str] = ()
    """The files of the tests. A target of make has none."""
    options: str = ""
    """The options of pytest for a target of make."""
    lacks: Sequence[str] = ()
    """The missing prerequisites."""

    @property
    def is_random(self) -> bool:
        return "=SEED" in self.command

    def command_for(self, seed: int, test: str = "") -> str:
        """The command that runs one test, or all."""
        command = self.command.replace("=SEED", f"={seed}")
        if self.paths:
            return f"{command} {shlex.join([test] if test else self.paths)}"
        options = f"{self.options} -k {test.partition('::')[2]}".strip() if test else self.options
        return f"PYTEST_ADDOPTS={shlex.quote(options)} {command}" if options else command


def all_kinds() -> list[Kind]:
    suites = defaultdict(list)
    for path in _containing(r"mark\.soak|long_runs"):
        suites[Path(path).parts[1]].append(path)
    no_namespace = [] if _succeeds("unshare --net true") else ["the right to unshare --net"]
    no_postgresql = [] if os.environ.get("EXDBSQL_POSTGRESQL") else ["EXDBSQL_POSTGRESQL"]
    no_clients = [] if Path(sys.prefix, "clients", ".installed").exists() else ["make install-clients"]
    no_containers = _absent("kube-apiserver etcd kubectl helm docker-compose bwrap haproxy psql ip") + no_namespace
    matrix = ["tests/differential/test_coercion_matrix.py"]
    return [
        *(Kind(name, f"{PYTEST} -m soak", paths) for name, paths in suites.items() if name not in WITH_OWN_TARGET),
        Kind("clients", "make test-clients", options="-m soak", lacks=no_clients + _absent("haproxy")),
        Kind("containers", "make test-containers", options="-m soak", lacks=no_containers),
        Kind("debezium", "make test-debezium", lacks=_absent("javac pgbench ip") + no_namespace),
        Kind("matrix", f"EXDBSQL_MATRIX=all {PYTEST}", matrix, lacks=no_postgresql),
        Kind(
            "properties",
            f"{PYTEST} -m hypothesis --timeout=1800 --hypothesis-profile=soak --hypothesis-seed=SEED",
            _containing(r"(?m)^\s*(from|import) hypothesis"),
        ),
        Kind("rounds", f"EXDBSQL_SOAK_SEED=SEED {PYTEST}", ["tests/soak/rounds.py"]),
    ]


def _containing(pattern: str) -> list[str]:
    """The test files that match. To collect whole suites would take much of a turn."""
    files = sorted(ROOT.glob("tests/**/test_*.py"))
    return [str(file.relative_to(ROOT)) for file in files if re.search(pattern, file.read_text(encoding="utf-8"))]


def _absent(programs: str) -> list[str]:
    return [program for program in programs.split() if not shutil.which(program)]


def _succeeds(command: str) -> bool:
    return subprocess.run(command, shell=True, capture_output=True, check=False).returncode == 0
