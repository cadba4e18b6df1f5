"""Row-level security in a cluster."""

import pytest

from exdbsql.schema.errors import Error
from waiting import eventually

from ..real_nodes import nodes

pytestmark = pytest.mark.slow

SETUP = """
CREATE ROLE ann;
GRANT ALL ON t, x TO ann;
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
ALTER TABLE x ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON t TO ann USING (name = current_user);
INSERT INTO t VALUES (1, 'ann'), (2, 'bob')
"""


def set_up(cluster):
    for sql in SETUP.split(";"):
        cluster.connect(0).execute(sql)


def as_ann(cluster, node_id):
    con = cluster.connect(node_id)
    eventually(lambda: con.execute("TABLE t").fetchall(), "the node has the rows")
    con.execute("SET ROLE ann")
    return con


@pytest.mark.parametrize("is_disk", [False, True])
def test_policies_apply_on_all_nodes_and_after_a_restart(tmp_path, is_disk):
    with nodes(tmp_path, (1, 1, 1), is_disk=is_disk) as cluster:
        set_up(cluster)
        cluster.crash(2)
        cluster.start(2)
        cluster.ready()
        for node_id in range(3):
            assert as_ann(cluster, node_id).execute("TABLE t").fetchall() == [(1, "ann")]


def test_exchanges_need_all_rows(tmp_path):
    with nodes(tmp_path) as cluster:
        set_up(cluster)
        admin, ann = cluster.connect(0), as_ann(cluster, 0)
        admin.execute("ALTER TABLE x SET (on_conflict = 'newest')")
        for node_id in range(2):
            cluster.databases[node_id].catch_up()
            cluster.connect(node_id).execute("INSERT INTO x VALUES ('k', ?)", (node_id,))
        for sql in (
            "SCATTER x TO ALL",
            "GATHER x FROM ALL",
            "GATHER x WHERE (1 / v = 1) FROM ALL",
            "EVICT x RECEIVED BY NODE 1",
        ):
            with pytest.raises(Error, match="row-level security"):
                ann.execute(sql)
        admin.execute("GATHER x FROM ALL")
        assert admin.execute("TABLE exdb_conflicts").fetchall()
        assert not ann.execute("TABLE exdb_conflicts").fetchall()


def test_the_policies_of_a_partitioned_table_cover_its_exchanges_and_conflicts(tmp_path):
    with nodes(tmp_path) as cluster:
        set_up(cluster)
        admin, ann = cluster.connect(0), as_ann(cluster, 0)
        for sql in (
            "CREATE DISTRIBUTED TABLE p (k int PRIMARY KEY, v int) PARTITION BY LIST (k)",
            "CREATE TABLE leaf PARTITION OF p DEFAULT WITH (on_conflict = 'newest')",
            "ALTER TABLE p ENABLE ROW LEVEL SECURITY",
            "DROP TABLE x",
            "GRANT ALL ON ALL TABLES IN SCHEMA public TO ann",
        ):
            admin.execute(sql)
        for node_id in range(2):
            cluster.databases[node_id].catch_up()
            cluster.connect(node_id).execute("INSERT INTO p VALUES (1, ?)", (node_id,))
        for sql in ("SCATTER p TO ALL", "GATHER p FROM ALL", "EVICT p RECEIVED BY NODE 1"):
            with pytest.raises(Error, match='row-level security policy for table "p"'):
                ann.execute(sql)
        with pytest.raises(Error, match='row-level security policy for table "p"'):
            ann.scatter()
        ann.execute("GATHER leaf FROM ALL")  # As in a query, only a partition's own policies apply to it.
        assert admin.execute("TABLE exdb_conflicts").fetchall()
        assert not ann.execute("TABLE exdb_conflicts").fetchall()


def test_a_conflict_at_commit_hides_the_key_from_a_local_role(tmp_path):
    with nodes(tmp_path) as cluster:
        set_up(cluster)
        con = cluster.connect(0)
        for sql in ("BEGIN", "SET LOCAL ROLE ann", "INSERT INTO t VALUES (4141, 'ann')"):
            con.execute(sql)
        cluster.connect(1).execute("INSERT INTO t VALUES (4141, 'bob')")
        with pytest.raises(Error) as raised:
            con.execute("COMMIT")
        assert raised.value.table == "t"
        assert "4141" not in repr((raised.value.args, vars(raised.value)))


def test_concurrent_ddl_conflicts(tmp_path):
    with nodes(tmp_path) as cluster:
        first, second = cluster.connect(0), cluster.connect(1)
        first.execute("CREATE ROLE ann")
        for mine, theirs, state in [
            ("CREATE POLICY p ON t TO ann", "DROP ROLE ann", "42704"),
            ("CREATE POLICY p ON t USING (id IN (TABLE l))", "DROP TABLE l", "42P01"),
            ("ALTER TABLE t DROP name", "CREATE POLICY p ON t USING (name = '')", "2BP01"),
        ]:
            cluster.databases[0].catch_up()
            first.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
            first.execute(mine)
            second.execute(theirs)
            with pytest.raises(Error) as caught:
                first.execute("COMMIT")
            assert caught.value.sqlstate == state
        first.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        first.execute("ALTER TABLE x RENAME TO y")
        second.execute("ALTER TABLE x ENABLE ROW LEVEL SECURITY")
        first.execute("COMMIT")
        assert first.execute("SELECT tablename FROM pg_tables WHERE rowsecurity").fetchall() == [("y",)]
