"""A large write reserves the memory that spilling its largest batch needs."""

from contextlib import nullcontext

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.schema.ddl.parser import parse_ddl

MB = 2**20


@pytest.mark.parametrize("wide_at", [0, 5000, 9999])
def test_one_wide_row_among_small_ones_is_reserved_in_full(monkeypatch, wide_at):
    definitions = Dictionary().with_all(parse_ddl("CREATE TABLE t (id int PRIMARY KEY, body text)"))
    database, sizes = Database(definitions, memory_limit=2**30), []
    monkeypatch.setattr(type(database.placement), "allows_disk", lambda *_: True)
    transaction = database.begin()
    transaction.given_values = SessionValues(reserving=lambda size, _: nullcontext(sizes.append(size)))
    transaction.write(
        database.tables["t"], {key: (key, "x" * (2 * MB if key == wide_at else 1)) for key in range(10_000)}
    )
    transaction.rollback()
    assert [size // MB for size in sizes] == [6]
