"""Every node computes the same keys for an index that calls a routine."""

import pytest

import exdbsql

from ..real_nodes import nodes

DDL = """
SET synchronous_commit = 'all';
CREATE SCHEMA app;
CREATE FUNCTION app.digits(n integer) RETURNS text LANGUAGE sql AS 'SELECT s FROM reverse(n::text) s';
CREATE FUNCTION app.key(n integer) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN digits(n % 100); END';
INSERT INTO t VALUES (12);
CREATE UNIQUE INDEX i ON t (app.key(id))
"""


def test_all_nodes_enforce_and_read_the_index(tmp_path):
    with nodes(tmp_path, (1, 1, 1), "CREATE TABLE t (id integer PRIMARY KEY)") as cluster:
        cons = [cluster.connect(node) for node in range(3)]
        for statement in DDL.split(";\n"):
            cons[0].execute(statement)
        cons[0].execute("INSERT INTO t VALUES (34)")
        for con in cons:
            query = "SELECT id FROM t WHERE app.key(id) = '21'"
            assert "using i on t" in str(con.execute(f"EXPLAIN {query}").fetchall())
            assert con.execute(query).fetchall() == [(12,)]
            with pytest.raises(exdbsql.IntegrityError):
                con.execute("INSERT INTO t VALUES (134)")
            with pytest.raises(exdbsql.NotSupportedError):
                con.execute("CREATE OR REPLACE FUNCTION app.digits(n integer) RETURNS text RETURN 'x'")
