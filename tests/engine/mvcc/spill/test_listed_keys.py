"""The limits on the listed keys of a commit apply to all its tables together."""

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.spill import spilled_writes
from exdbsql.engine.mvcc.spill.memory_spaces import MEMORY
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites, are_few
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl


@pytest.mark.parametrize(("limit", "value"), [("LISTED_KEYS", 4), ("_LISTED_BYTES", 250)])
def test_the_writes_of_several_tables_add_up(monkeypatch, limit, value):
    schema = ";".join(f"CREATE TABLE {name} (id int PRIMARY KEY, s text)" for name in "abc")
    engine = Database(Dictionary().with_all(parse_ddl(schema)))
    spilled = [SpilledWrites(MEMORY, engine.table(name)) for name in "abc"]
    for writes in spilled:
        writes.update({1: (1, "x" * 100), 2: None})
    monkeypatch.setattr(spilled_writes, limit, value)
    assert are_few(spilled[:2])
    assert not are_few(spilled)
