"""A database with the locale C needs feature level 6."""

import pytest
import released

import exdbsql

pytestmark = pytest.mark.slow
CREATE = "CREATE DATABASE plain TEMPLATE template0 LOCALE 'C'"


def test_the_locale_c_waits_for_all_members(tmp_path):
    schema = "CREATE TABLE t (a int)"
    with released.running(tmp_path, schema, is_disk=True, upgraded={0, 1}, commit=released.LEVEL_5_COMMIT) as cluster:
        with cluster.connect_consistent(0) as con, pytest.raises(exdbsql.NotSupportedError, match="LC_CTYPE"):
            con.execute(CREATE)
        cluster.upgrade(2)
        with cluster.connect_consistent(0) as con, cluster.connect_consistent(2) as other:
            con.execute(CREATE)
            assert other.execute("SELECT datname FROM pg_database WHERE datctype = 'C'").fetchall() == [("plain",)]
