"""A database in memory remembers in its state directory that it has been archived."""

import os

import pytest

import exdbsql
from exdbsql.api import archive_marker
from exdbsql.daemon.config import check_config
from exdbsql.daemon.node import open_configured

from ..real_nodes import nodes


@pytest.mark.parametrize("is_served", [False, True], ids=["embedded", "served"])
@pytest.mark.parametrize("becomes_durable", [False, True])
def test_a_start_without_the_archive_needs_a_flag(archive, is_served, becomes_durable, monkeypatch):
    def start(url=None, **keys):
        keys |= {"is_disk": is_disk, "state_dir": str(archive.folder / "state")}
        if is_served:
            sections = {"database": {"name": "db", "schema": os.devnull, **keys}} | (
                {"archive": {"url": url}} if url else {}
            )
            open_configured(check_config(sections, archive.folder / "node.toml")).close()
        else:
            exdbsql.open_database("db", exdbsql.Dictionary(), archive=url, **keys).close()

    monkeypatch.setattr("exdbsql.api._runtime", None)
    exdbsql.init_runtime(is_disk=True)
    is_disk = False
    start()
    start(str(archive.path))
    is_disk = becomes_durable
    start(without_archive="pause")
    with pytest.raises(exdbsql.OperationalError, match="names no archive") as caught:
        start()
    assert caught.value.sqlstate == "55000"
    start(without_archive="end")
    start()


def test_each_node_has_its_own_marker(archive):
    with nodes(archive.folder, start=False) as cluster:
        markers = {archive_marker("db", archive.folder, cluster.params(node), is_disk=False) for node in (0, 1)}
    assert {marker.parent for marker in markers} == {archive.folder} and len(markers) == 2
