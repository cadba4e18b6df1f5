"""Every type of every manifest in Arrow, Parquet and Dask."""

from contextlib import ExitStack, closing

import pandas as pd
import pyarrow as pa
import pytest
from typed_samples import create, texts

import exdbsql
import forked
import local_cluster
from exdbsql.daemon.initialize import InitPlan, write_cluster
from exdbsql.integrations.dask import read_table, write_table
from exdbsql.schema.types.registry import TYPES
from local_cluster import EXDBSQL
from loopback import free_ports

from .served_database import served_database


@pytest.mark.parametrize("is_remote", [False, True])
def test_arrow(is_remote):
    with served_database() as address, closing(exdbsql.connect(f"exdb://{address}/" if is_remote else None)) as con:
        create(con)
        expected = texts(con)
        tables = {name: con.execute(f"TABLE t_{name}").fetch_arrow_table() for name in expected}
        for name, table in tables.items():
            con.cursor().insert_arrow(f"u_{name}", table)
        assert texts(con, "u") == expected
        floats = pa.list_(pa.float32())
        assert tables["vector"].schema.types == [floats, pa.list_(floats), floats]
        assert tables["hstore"].schema.types == [pa.string(), pa.list_(pa.string()), pa.string()]
        with pytest.raises(exdbsql.DataError, match="multidimensional"):
            con.execute("SELECT '{{1},{0}}'::bit[]").fetch_arrow_table()


def test_parquet(tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        create(con)
        expected = texts(con)
    steps = ("t_{} TO file", "u_{} FROM file")
    script = [f"\\copy {step.format(name)} (FORMAT parquet)" for name in expected for step in steps]
    (tmp_path / "script.sql").write_text("\n".join(script))
    done = forked.run([EXDBSQL, "shell", "./db", "-f", "script.sql"], cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert texts(con, "u") == expected


def test_dask(tmp_path):
    base = free_ports(6).start
    write_cluster(tmp_path, InitPlan(nodes=3, sql_port=base, cluster_port=base + 3, is_disk=False))
    with local_cluster.running(tmp_path) as cluster, ExitStack() as stack:
        nodes = [stack.enter_context(closing(cluster.connect(node))) for node in range(3)]
        url, con = f"exdb://{cluster.address(0)}/", nodes[0]
        con.execute("SET synchronous_commit = remote_apply")
        create(con, "DISTRIBUTED")
        expected = texts(con)
        del expected["row"]
        for name in expected:
            if not TYPES.by_short_name[name].has_order:  # The value cannot be the primary key, which writing needs.
                con.execute(f"CREATE DISTRIBUTED TABLE k_{name} (id text PRIMARY KEY, LIKE t_{name})")
                con.execute(f"INSERT INTO k_{name} SELECT v::text, * FROM t_{name}")
                con.execute(f"DROP TABLE t_{name}")
                con.execute(f"ALTER TABLE k_{name} RENAME TO t_{name}")
                expected[name] = texts(con)[name]
            frame = read_table(url, f"t_{name}").compute(scheduler="sync")
            con.execute(f"DELETE FROM t_{name}")
            write_table(frame, url, f"t_{name}")
        held = list(map(texts, nodes))
        assert {name: sorted(row for one in held for row in one[name]) for name in expected} == expected
        con.execute("CREATE DISTRIBUTED TABLE names (name citext PRIMARY KEY)")
        for case in (str.lower, str.upper):
            write_table(pd.DataFrame({"name": [case(f"name{n}") for n in range(20)]}), url, "names")
        assert sum(len(one.execute("TABLE names").fetchall()) for one in nodes) == 20
