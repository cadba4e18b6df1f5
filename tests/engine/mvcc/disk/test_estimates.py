"""The planner reads the sample of a table on disk in batches."""

from contextlib import closing
from unittest.mock import patch

import pytest

import exdbsql
from exdbsql.engine.disk.key_space import KeySpace


@pytest.mark.rocksdb
def test_planning_reads_no_single_rows():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (id integer PRIMARY KEY, a integer, b integer) WITH (storage = disk)")
        con.execute("INSERT INTO t SELECT n, n % 10, n % 7 FROM generate_series(1, 3000) n")
        con.execute("CREATE INDEX ON t (a)")
        con.execute("CREATE INDEX ON t (b)")
        with (
            patch.object(KeySpace, "get", autospec=True, side_effect=KeySpace.get) as single,
            patch.object(KeySpace, "get_many", autospec=True, side_effect=KeySpace.get_many) as batched,
        ):
            con.execute("EXPLAIN SELECT * FROM t WHERE a < 3 AND b = 2")
        assert single.call_count == 0
        assert max(len(call.args[1]) for call in batched.call_args_list) >= 200
