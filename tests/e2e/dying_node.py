"""`exdbsql serve` for nodes that are killed at a very point, and forget soon.

python dying_node.py POINT FILE serve -c CONFIGURATION

POINT is the method of a class, as `exdbsql.replication.state_machine:ReplicatedStateMachine.apply`. From the moment that FILE exists, whoever calls it is killed (SIGKILL)
before anything of the call is done.
"""

import os
import signal
import sys
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import exdbsql.cluster.host.runtime
from exdbsql.cluster.replica.replica import ReplicaConfig
from exdbsql.replication import commit_ids
from exdbsql.shell.cli import main

FEW = 10


class FewNames(commit_ids.CommitRegistry):
    """Names of the latest commits: a few."""

    def __init__(self, kept: int = FEW) -> None:
        super().__init__(kept)


def die_at(point: str, mark: Path) -> None:
    module, name = point.split(":")
    owner_name, method = name.split(".")
    owner = getattr(import_module(module), owner_name)
    whole = getattr(owner, method)

    def dying(*arguments: Any, **named: Any) -> Any:
        if mark.exists():
            os.kill(os.getpid(), signal.SIGKILL)
        return whole(*arguments, **named)

    setattr(owner, method, dying)


if __name__ == "__main__":
    die_at(sys.argv[1], Path(sys.argv[2]))
    # Both are classes, which mypy does not let anybody replace; no parameter of a node makes its memory so short.
    exdbsql.cluster.host.runtime.ReplicaConfig = partial(ReplicaConfig, compact_entries=2 * FEW)  # type: ignore[misc, assignment]
    commit_ids.CommitRegistry = FewNames  # type: ignore[misc]
    sys.argv = ["exdbsql", *sys.argv[3:]]
    sys.exit(main())
