"""The nodes that found a cluster need the same definitions, even in the clauses that earlier releases skipped."""

from exdbsql.schema.model.printing.difference import SIDES

from ..real_nodes import nodes

TABLE = "CREATE TABLE t (a int, b int, UNIQUE (a) INCLUDE (b))"


def test_a_skipped_clause_counts_only_before_the_first_commit(tmp_path):
    with nodes(tmp_path, (1,), TABLE.replace(" INCLUDE (b)", "")) as cluster:
        machine = cluster.databases[0].replication.log
        assert "INCLUDE (b)" in machine.dictionary_difference(TABLE, SIDES)[0]
        con = cluster.connect(0)
        con.execute("INSERT INTO t VALUES (1, 1)")
        con.commit()
        assert machine.dictionary_difference(TABLE, SIDES) == []
