"""A table from a query has its domains beside release 0.4.0. A materialized view has them from feature level 5."""

import pytest
import released

import exdbsql

SCHEMA = """
CREATE DOMAIN pos AS int NOT NULL CHECK (VALUE > 0);
CREATE TABLE a (n pos, s text COLLATE "en-x-icu");
CREATE MATERIALIZED VIEW first (n pos, s text) AS TABLE a;
"""


def described(con, name):
    return con.execute(f"SELECT min(pg_typeof(n)::text), string_agg(s, '' ORDER BY s) FROM {name}").fetchone()


@pytest.mark.slow
def test_domains_and_collations_through_an_upgrade(tmp_path):
    with released.running(tmp_path, SCHEMA, is_disk=True, commit=released.LEVEL_4_COMMIT) as cluster:
        cluster.upgrade(0)  # The release reads the schema differently, so it founds the cluster alone.
        cluster.upgrade(1)
        with cluster.connect_consistent(0) as con, cluster.connect_consistent(2) as former:
            con.execute("INSERT INTO a VALUES (1, 'B'), (2, 'a')")
            con.execute("CREATE TABLE copied AS TABLE a")
            con.execute("CREATE MATERIALIZED VIEW mixed AS TABLE a")
            for name in ("first", "mixed"):
                former.execute(f"REFRESH MATERIALIZED VIEW {name}")
            with pytest.raises(exdbsql.IntegrityError):
                former.execute("INSERT INTO copied VALUES (-1)")
        cluster.upgrade(2)
        with cluster.connect_consistent(0) as con, cluster.connect_consistent(2) as other:
            con.execute("ALTER CLUSTER UPGRADE")
            con.execute("CREATE MATERIALIZED VIEW later AS SELECT a.* FROM a FULL JOIN (VALUES (9)) v (m) ON n = m")
            found = [described(other, name) for name in ("first", "copied", "mixed", "later")]
            assert found == [("integer", "Ba"), ("pos", "aB"), ("integer", "aB"), ("pos", "aB")]
