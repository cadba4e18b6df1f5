"""Directories and backups of each release open whole when their rows exceed the table budget."""

import json

import frozen
import pytest
from long_runs import soak
from samples.probes import answers

import exdbsql
import forked
from exdbsql.engine.placement import settings
from local_cluster import EXDBSQL

pytestmark = [pytest.mark.slow, pytest.mark.rocksdb]
VERSIONS = ["0.1.0", soak("0.1.1"), soak("0.2.0"), soak("0.3.0"), "0.4.0", soak("0.5.0")]


@pytest.mark.parametrize("version", VERSIONS)
def test_a_directory_and_its_backup(tmp_path, monkeypatch, version):
    sample = frozen.Sample(f"standalone/{version}")
    sample.unpack(tmp_path)
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(budget=1))
    archive = {"archive": tmp_path / "archive"} if "moment" in sample.expected else {}
    check(tmp_path / "data", sample.expected["answers"], **archive)
    if "backup" in sample.expected:
        exdbsql.restore(tmp_path / "backup", tmp_path / "restored")
        check(tmp_path / "restored", sample.expected["backup"])


def check(folder, expected, **options):
    expected = dict(expected)
    for key in (100, 101):
        with exdbsql.connect(folder, **options) as connection:
            assert connection.session.engine.tables["item"].is_on_disk
            assert answers(connection, expected) == expected
            frozen.add_event(connection, key, expected)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_cluster(tmp_path, version):
    """A configuration's smallest budget would hold the sample, so it asks for the disk outright."""
    sample = frozen.Sample(f"cluster/{version}")
    expected = sample.expected["answers"][0]
    with sample.nodes(tmp_path) as nodes:
        config = tmp_path / "node0.toml"
        text = config.read_text(encoding="utf-8").replace("[database]\n", "[database]\nstorage = 'disk'\n")
        config.write_text(text, encoding="utf-8")
        for key in (100, 101):
            nodes.start_together(*nodes.nodes)
            status = json.loads(forked.run([EXDBSQL, "status", nodes.address(0), "--json"]).stdout)
            assert [table["storage"] for table in status["tables"] if table["name"] == "item"] == ["disk"]
            with nodes.connect_consistent(0) as connection:
                assert answers(connection, expected) == expected
                frozen.add_event(connection, key, expected)
            nodes.kill_all()
