"""A dump or a restore lacks the node-local rows of other nodes only if it is asked to."""

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.backup import left_out_rows
from exdbsql.shell.cli import main
from exdbsql.shell.execution.dump import write_dump
from waiting import eventually

from ..real_nodes import nodes


def dumped(con, **options):
    parts = []
    warnings = write_dump(con, parts.append, lambda *_: None, **options)
    return b"".join(parts).decode(), [one for one in warnings if "LOCAL" in one]


@pytest.mark.sampled
@pytest.mark.parametrize("rows_per_pass", [2, 1000])
def test_a_dump_is_refused_only_if_it_would_lack_rows(tmp_path, monkeypatch, rows_per_pass):
    monkeypatch.setattr(left_out_rows, "ROWS_PER_PASS", rows_per_pass)
    with nodes(tmp_path) as cluster:
        con, other = cluster.connect(0), cluster.connect(1)
        con.execute("INSERT INTO x VALUES ('own', 0)")
        assert dumped(con)[1] == []
        for change, cure in (
            ("INSERT INTO x VALUES ('other', 1)", "SCATTER x TO 0"),
            ("UPDATE x SET v = 2", "SCATTER x TO 0"),
            ("INSERT INTO l VALUES (1)", "DELETE FROM l"),
        ):
            other.execute(change)
            with pytest.raises(exdbsql.OperationalError, match=r"(?s)rows of node 1.*--one-node"):
                dumped(con)
            assert dumped(con, one_node=True)[1] == ["LOCAL and DISTRIBUTED tables have only the rows of node 0"]
            other.execute(cure)
            assert "other\t" in dumped(con)[0]


def test_a_dump_needs_an_absent_member_only_for_its_own_database(tmp_path):
    with nodes(tmp_path, (1, 0)) as cluster:
        con = cluster.connect(0)
        con.execute("CREATE DATABASE other")
        cluster.crash(1)
        eventually(lambda: len(con.active_nodes()) == 1)
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)may lack.*node 1.*--one-node"):
            dumped(con)
        with exdbsql.Connection(con.session.open_sibling("other")) as other:
            assert dumped(other)[1] == []


def test_a_restore_is_refused_only_if_it_would_lack_rows(tmp_path):
    def restore(name, *options):
        return CliRunner().invoke(main, ["restore", str(tmp_path / name), str(tmp_path / "new" / name), *options])

    with nodes(tmp_path / "old") as cluster:
        con, other = cluster.connect(0), cluster.connect(1)
        other.execute("INSERT INTO x VALUES ('other', 1)")
        con.backup(tmp_path / "unshipped")
        con.backup(tmp_path / "partial", all_nodes=False)
        other.scatter()
        con.backup(tmp_path / "shipped")
    assert (restore("shipped").exit_code, restore("unshipped").exit_code) == (0, 1)
    for name, problem, options in (
        ("unshipped", "would leave out LOCAL and DISTRIBUTED rows of node 1", ["--node", "1"]),
        ("partial", "lacks the LOCAL and DISTRIBUTED rows of node 1", ["--allow-partial"]),
    ):
        for destination in ([], ["--join", "127.0.0.1", "--advertise", "127.0.0.1"]):
            refused = restore(name, *destination)
            assert refused.exit_code == 1 and problem in refused.stderr and "--allow-partial" in refused.stderr
            assert not (tmp_path / "new" / name).exists()
        assert restore(name, *options).exit_code == 0


def test_a_copy_by_template_is_refused_only_if_it_would_lack_rows(tmp_path):
    def opened(node, name):
        cluster.databases[node].catch_up()
        con = exdbsql.Connection(cluster.connect(node).session.open_sibling(name))
        con.autocommit = True
        return con

    with nodes(tmp_path, (1, 1, 1)) as cluster:
        con = cluster.connect(0)
        con.execute("CREATE DATABASE d")
        con.execute("CREATE DATABASE plain")
        cluster.connect(2).execute("INSERT INTO l VALUES (1)")  # in another database
        with opened(0, "d") as own, opened(2, "d") as other:
            own.execute("CREATE LOCAL TABLE l (k int)")
            own.execute("CREATE DISTRIBUTED TABLE x (k int PRIMARY KEY)")
            own.execute("INSERT INTO l VALUES (0)")
            con.execute("CREATE DATABASE first TEMPLATE d")
            for change, cure in (
                ("INSERT INTO l VALUES (2)", "DELETE FROM l"),
                ("INSERT INTO x VALUES (2)", "SCATTER x TO 0"),
            ):
                other.execute(change)
                with pytest.raises(exdbsql.OperationalError, match=r"(?s)would lack .* of node 2.*GATHER"):
                    con.execute("CREATE DATABASE copy TEMPLATE d")
                other.execute(cure)
        con.execute("CREATE DATABASE copy TEMPLATE d")
        with opened(0, "copy") as copy:
            assert copy.execute("SELECT * FROM l, x").fetchall() == [(0, 2)]
        with pytest.raises(exdbsql.OperationalError, match="would lack"):
            con.execute("CREATE DATABASE second TEMPLATE node0")
        cluster.crash(2)
        eventually(lambda: len(con.active_nodes()) == 2)
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)may lack.*node 2.*--one-node"):
            con.execute("CREATE DATABASE second TEMPLATE d")
        with pytest.raises(exdbsql.Error, match="already exists"):
            con.execute("CREATE DATABASE copy TEMPLATE d")
        con.execute("CREATE DATABASE second TEMPLATE plain")
