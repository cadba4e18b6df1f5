"""The estimate that decides whether a commit in memory is prepared."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.bulk import costs

pytestmark = pytest.mark.memory_store

LOAD = "INSERT INTO t SELECT g, repeat('word ', {}) FROM generate_series(1, 100) g"
GIN = "CREATE INDEX ON t USING gin (to_tsvector('simple', body))"


@pytest.mark.parametrize(
    ("before", "change", "is_prepared"),
    [
        ([], LOAD.format(40), False),
        ([], LOAD.format(400), True),
        ([GIN], LOAD.format(1), False),
        ([GIN, LOAD.format(40)], "DELETE FROM t WHERE id > 1", True),
        (["ALTER TABLE t ADD FOREIGN KEY (id) REFERENCES t"] * 8, LOAD.format(40), True),
    ],
)
def test_wide_rows_terms_and_foreign_keys_count(tmp_path, monkeypatch, before, change, is_prepared):
    with closing(exdbsql.connect(tmp_path / "db")) as con, closing(exdbsql.connect(tmp_path / "db")):
        for text in "CREATE TABLE t (id int PRIMARY KEY, body text) WITH (storage = memory)", *before:
            con.execute(text)
        con.commit()
        monkeypatch.setattr(costs, "MOST_ON_DISK", 10)
        monkeypatch.setattr(costs, "MOST_IN_MEMORY", 2500)
        con.execute(change)
        costs.spill_for_commit(transaction := con.session.block.transaction)
        assert transaction.has_spilled is is_prepared
