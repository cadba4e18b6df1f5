"""Inserts with serial defaults in the event loop of a cluster node."""

from concurrent.futures import ThreadPoolExecutor

import exdbsql
from exdbsql.engine.txn.sequences import BLOCK, SequenceValues

from ..real_nodes import nodes
from ..scheduling.test_executors import runner, serving

INSERT = "INSERT INTO counted (n) VALUES (1) RETURNING id"


def test_only_an_insert_that_needs_a_block_leaves_the_loop(tmp_path, monkeypatch):
    with nodes(tmp_path) as made, serving(made.databases[0]) as service:
        run = runner(service)
        run.session.autocommit = True
        run("CREATE TABLE counted (id serial PRIMARY KEY, n integer)")
        run("SET sequence_allocation = blocks")
        run("BEGIN")
        assert [run(INSERT) for _ in range(BLOCK + 2)] == ["pool", *["loop"] * (BLOCK - 1), "pool", "loop"]
        run("COMMIT")

        def insert(_):
            with exdbsql.connect(f"exdb://{service.address}") as remote:
                remote.execute("SET sequence_allocation = blocks")
                return [remote.execute(INSERT).fetchone()[0] for _ in range(60)]

        # Other sessions may take the values between the check and the statement.
        monkeypatch.setattr(SequenceValues, "has_values", lambda *_: True)
        with ThreadPoolExecutor(4) as pool:
            assert len({key for keys in pool.map(insert, range(4)) for key in keys}) == 240


def test_an_ordered_insert_stays_in_the_loop(tmp_path):
    with nodes(tmp_path) as made, serving(made.databases[0]) as service:
        run = runner(service)
        run("CREATE TABLE counted (id serial PRIMARY KEY, n integer)")
        run(INSERT)
        assert {run(INSERT) for _ in range(BLOCK + 2)} == {"loop"}
