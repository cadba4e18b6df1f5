"""`exdbsql status` on one server, and on a cluster with a released member."""

import json
import re
import signal
import time
from dataclasses import is_dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import get_args, get_origin, get_type_hints

import pytest
from click.testing import CliRunner
from released import LATEST_COMMIT, LATEST_VERSION, MixedCluster

import loopback
from exdbsql.backup.information import ArchiveStatus, ScheduleStatus
from exdbsql.cluster.features import VERSION
from exdbsql.monitoring.status_types import Status
from exdbsql.shell.render.status import status_lines
from exdbsql.shell.subcommands.status import status
from waiting import eventually

from ..auth.test_login_in_cluster import serving
from ..real_nodes import nodes


def run(*arguments):
    return CliRunner().invoke(status, list(map(str, arguments)), catch_exceptions=False)


def read(target):
    return json.loads(run(target, "--json").stdout)


def declared_fields(kind, path=""):
    for name, hint in get_type_hints(kind).items():
        if inner := next(filter(is_dataclass, (hint, *get_args(hint))), None):
            yield from declared_fields(inner, f"{path}{name}{'[]' * (get_origin(hint) is tuple)}.")
        else:
            yield path + name


def test_the_manual_lists_every_field(tmp_path):
    """The declarations cover the objects that this output lacks."""
    page = (Path(__file__).parents[3] / "docs/reference/monitoring.md").read_text(encoding="utf-8")
    table = page.partition("| Object | Fields |")[2].partition("\n\n")[0]
    rows = re.findall(r"^\| (?:The result|`(\S+)`) \| (.+)", table, re.MULTILINE)
    listed = {path: re.findall(r"`(\w+)`", cell) for path, cell in rows}
    paths = [f"{path}.{name}".lstrip(".") for path, names in listed.items() for name in names]
    assert sorted(paths) == sorted(declared_fields(Status))

    def check(path, value):
        inner = {one.rpartition(".")[2]: one for one in listed if one and one.rpartition(".")[0] == path}
        assert set(value) == {*listed[path], *(name.removesuffix("[]") for name in inner)}
        for name, one in inner.items():
            for part in filter(None, value[name[:-2]] if name.endswith("[]") else [value[name]]):
                yield from check(one, part)
        yield path

    with nodes(tmp_path, (1, 0)) as cluster, serving(cluster.databases[0]) as service:
        assert set(check("", read(service.address))) >= {"cluster.quorum", "cluster.members[]", "tables[]"}


def test_a_standalone_server(admin, service):
    admin.execute('CREATE LOCAL TABLE "a\x1bb" (k integer PRIMARY KEY, s text)')
    admin.execute("INSERT INTO \"a\x1bb\" SELECT i, repeat('x', 1000) FROM generate_series(1, 500) i")
    document = read(service.address)
    assert (document["role"], document["ready"], document["connections"]["total"]) == ("standalone", True, 2)
    (table,) = (table for table in document["tables"] if table["name"] == "a\x1bb")
    assert (table["kind"], table["rows"]) == ("local", 500)
    assert 500_000 < table["memory_bytes"] < 700_000
    assert "a\\x1bb | local | 500 |" in " ".join(run(service.address).stdout.split())


def test_rates_and_a_failed_backup(admin, database, service):
    first = read(service.address)
    for k in range(1, 4):
        admin.execute("DELETE FROM w WHERE k = ?", (k,))
    database.backups.schedule = ScheduleStatus(last_failure=1e9, last_error="disk full")
    database.backups.archive_status = lambda: ArchiveStatus("/a", lag_s=7, gap_start=1e9, is_failing=True)
    second = read(service.address) | {"taken_at": first["taken_at"] + 0.5}
    report = "\n".join(status_lines(second, first))
    assert "(6/s), rollbacks" in report
    assert re.search("none yet, FAILED at 2001-.*, disk full", report)
    assert re.search("/a, lag 7.0 s, no backup yet, GAP from 2001-.* to now, FAILING", report)


def test_a_missing_folder_is_not_created(tmp_path):
    result = run(tmp_path / "typo")
    assert (result.exit_code, list(tmp_path.iterdir())) == (2, [])
    assert "there is no database" in result.stderr


def test_watching_survives_a_lost_connection(admin, service, monkeypatch):
    steps = ["SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE client_port > 0", "DELETE FROM w"]

    def sleep(seconds):
        if not steps:
            raise KeyboardInterrupt
        admin.execute(steps.pop(0))

    monkeypatch.setattr("exdbsql.shell.subcommands.status.time", SimpleNamespace(sleep=sleep, time=time.time))
    result = run(service.address, "--watch", "--json")
    first, lost, last = map(json.loads, result.stdout.splitlines())
    assert "was lost" in lost["error"]
    assert (result.exit_code, last["counters"]["commits"] - first["counters"]["commits"]) == (0, 1)


@pytest.mark.slow
def test_a_cluster_with_a_released_member(tmp_path):
    def members(node, field):
        return [member[field] for member in read(cluster.address(node))["cluster"]["members"]]

    cluster = MixedCluster(tmp_path)
    cluster.commit = LATEST_COMMIT
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE t (k integer PRIMARY KEY);", is_disk=False)
    cluster.upgraded = {0, 1}
    with (tmp_path / "node1.toml").open("a") as config:
        config.write('\n[log]\nformat = "json"\nmin_duration_statement = 20\n')
    try:
        cluster.start(1)
        cluster.wait_for(1, lambda: run(cluster.address(1)).exit_code == 0)
        assert members(1, "version") == [None, VERSION, None]
        cluster.start(2)
        cluster.start(0)
        for node in range(3):
            cluster.wait_ready(node)
        eventually(lambda: members(0, "lag_entries") == members(1, "lag_entries") == [0, 0, 0])
        assert members(0, "version") == members(1, "version") == [VERSION, VERSION, LATEST_VERSION]
        assert f"version {LATEST_VERSION}" in run(cluster.address(2)).stdout
        eventually(lambda: [*map(bool, members(1, "round_trip_s"))] == [True, False, True])

        cluster.pause(2)
        eventually(lambda: any(members(1, "is_leader")[:2]))
        with cluster.connect(1) as connection:
            for k in range(5):
                connection.execute("INSERT INTO t VALUES (?)", (k,))
            connection.execute("SELECT pg_sleep(0.03)")
        eventually(lambda: min(members(node, "lag_entries")[2] for node in (0, 1)) >= 5)
        cluster.processes[2].send_signal(signal.SIGCONT)
        eventually(lambda: members(1, "lag_entries") == [0, 0, 0])

        cluster.kill(0)
        cluster.kill(2)
        eventually(lambda: members(1, "state") == ["offline", "active", "offline"])
        assert members(1, "round_trip_s") == [None, 0, None]
        assert "0.0 ms" in run(cluster.address(1)).stdout
        assert "NO, ranks present 1 of 3" in run(cluster.address(1)).stdout
        assert not read(cluster.address(1))["ready"]
        records = [json.loads(line) for line in cluster.log(1, 10_000).splitlines()]
        assert any(record.get("query") == "SELECT pg_sleep(0.03)" for record in records)
    finally:
        cluster.stop()
