"""An insert into a table without a primary key replaces no row, even if the clock shows the same time at each start."""

from types import SimpleNamespace

import pytest

from exdbsql.engine.mvcc.tables import row_ids

from ..real_nodes import nodes

SCHEMA = """
CREATE DISTRIBUTED TABLE shipped (v int);
CREATE DISTRIBUTED TABLE shipped_on_disk (v int) WITH (storage = disk);
CREATE TABLE replicated (v int);
CREATE TABLE on_disk (v int) WITH (storage = disk);
CREATE LOCAL TABLE own (v int);
"""


@pytest.fixture
def stopped_clock(monkeypatch):
    monkeypatch.setattr(row_ids, "time", SimpleNamespace(time=lambda: 1.8e9))


def restart(made):
    made.crash(1)
    made.start(1)
    made.ready()


def values(con, table, order="v"):
    return [v for (v,) in con.execute(f"SELECT v FROM {table} ORDER BY {order}")]


@pytest.mark.parametrize("is_disk", [False, True])
def test_rows_that_only_another_node_has(tmp_path, stopped_clock, is_disk):
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=is_disk) as made:
        for value in range(2):
            restart(made)
            made.connect(1).execute("INSERT INTO shipped VALUES (?)", (value,))
            made.connect(1).execute("SCATTER shipped TO 0")
            made.connect(1).execute("EVICT shipped RECEIVED BY 0")
        assert values(made.connect(0), "shipped") == [0, 1]


@pytest.mark.parametrize("table", ["replicated", "on_disk", "own"])
def test_stored_rows_with_gaps_between_them(tmp_path, stopped_clock, table):
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made:
        made.connect(1).execute(f"INSERT INTO {table} SELECT generate_series(0, 99)")
        made.connect(1).execute(f"DELETE FROM {table} WHERE v % 10 < 9")
        restart(made)
        con = made.connect(1)
        for first in range(100, 160, 3):
            con.execute(f"INSERT INTO {table} VALUES ({first})")
            con.execute(f"INSERT INTO {table} VALUES ({first + 1}), ({first + 2})")
        assert values(con, table) == [*range(9, 100, 10), *range(100, 160)]


def test_ctid_follows_the_order_of_insertion_across_a_restart(tmp_path):
    tables = "replicated", "shipped", "shipped_on_disk"
    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made:
        for first in 0, 300:
            for table in tables:
                made.connect(1).execute(f"INSERT INTO {table} SELECT generate_series({first}, {first + 299})")
            restart(made)
        con = made.connect(1)
        for table in tables:
            (ctid,) = con.execute(f"SELECT min(ctid)::text FROM {table}").fetchone()
            con.execute(f"DELETE FROM {table} WHERE ctid = '{ctid}'")
            assert values(con, table, "ctid") == [*range(1, 600)]
