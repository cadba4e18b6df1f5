"""The background pass over the files of durable nodes."""

import pytest

import exdbsql
from waiting import eventually

from ..real_nodes import nodes


@pytest.mark.slow
def test_an_idle_node_replaces_its_checkpoint(tmp_path):
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        for database in made.databases.values():
            disk, folder = database.engine.disk, database.storage._log.folder
            path = max(folder.glob("*.checkpoint"))
            path.write_bytes(path.read_bytes()[:-1])
            eventually(lambda disk=disk, path=path: disk.scrubbing.wake() or not (path.exists() or disk.damage))
            exdbsql.verify(folder)
