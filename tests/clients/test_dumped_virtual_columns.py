"""The pg_dump of the version that the server reports keeps the expression of a virtual column."""

import psycopg
import pytest
from test_catalog_tools import database


@pytest.mark.slow
def test_a_restored_column_is_generated(run, ports, tmp_path):
    ours = f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb"
    script = "CREATE TABLE t (a int, v int GENERATED ALWAYS AS (a * 2)); INSERT INTO t VALUES (1);"
    run("pg_dump", "--no-owner", f"--file={tmp_path / 'dump'}", database(ours, "generating", script))
    with psycopg.connect(database(ours, "generating_copy", (tmp_path / "dump").read_text())) as connection:
        assert connection.execute("UPDATE t SET a = v RETURNING *").fetchall() == [(2, 4)]
