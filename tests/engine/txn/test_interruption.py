"""A commit that is interrupted at any point is complete afterwards, for old and new snapshots."""

import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.base import sorted_set
from exdbsql.engine.mvcc.dots import memory_dots
from exdbsql.engine.mvcc.dots import version_vectors as dots_module
from exdbsql.engine.mvcc.indexing import entries, grouped_entries
from exdbsql.engine.mvcc.memory import rows as memory_rows
from exdbsql.engine.mvcc.memory import store as memory_store
from exdbsql.engine.mvcc.tables import index as index_module
from exdbsql.engine.mvcc.tables import table as table_module
from tests.row_writes import writing

pytestmark = pytest.mark.threads

DDL = """
create distributed table t (id integer primary key, tag text, code integer unique);
create index t_tag on t (tag);
create index t_both on t (tag, code);
create table r (id integer primary key, tag text);
"""
FILES = {
    module.__file__
    for module in (
        table_module,
        memory_store,
        memory_rows,
        memory_dots,
        index_module,
        entries,
        grouped_entries,
        sorted_set,
        dots_module,
    )
} | {"<generated>"}


class InterruptAt:
    """Raises KeyboardInterrupt at the n-th line that the commit runs in the modules that change committed rows."""

    def __init__(self, number: int) -> None:
        self.left = number

    def __call__(self, frame: FrameType, event: str, _: Any) -> Any:
        if frame.f_code.co_filename not in FILES or frame.f_code.co_name == "check":
            return None
        if event == "line":
            self.left -= 1
            if self.left == 0:
                sys.settrace(None)
                raise KeyboardInterrupt
        return self


def rows(db: Database, txn: Any) -> dict[str, Any]:
    t = db.tables["t"]
    return {
        "t": sorted(txn.rows(t)),
        "r": sorted(txn.rows(db.tables["r"])),
        "by key": list(txn.range(t)),
        "by tag": sorted(row for tag in ("a", "b", "c") for row in txn.seek(t.indexes["t_tag"], tag)),
        "by both": list(txn.range(t.indexes["t_both"])),
        "by code": list(txn.range(t.indexes["t_code_key"])),
    }


def change_some(txn: Any, t: Any, r: Any) -> list[int]:
    """Some rows of every kind of change; gives the keys of `t`."""
    writing(txn).update(t, 1, (1, "b", 11))
    writing(txn).delete(t, 2)
    writing(txn).insert(t, (4, "c", 20))
    writing(txn).insert_many(r, [(n, "new") for n in range(20)])
    return [1, 2, 4]


def change_many(txn: Any, t: Any, r: Any) -> list[int]:
    """So many rows of `t` that they are published as one; some of them are new."""
    writing(txn).update(t, 2, (2, "c", 20))
    writing(txn).insert_many(t, [(n, "b", 100 + n) for n in range(4, 14)])
    return [2, *range(4, 14)]


@pytest.mark.sampled
@pytest.mark.parametrize("work", [change_some, change_many])
def test_an_interrupted_commit_is_finished(
    make_database: Callable[..., Database], write: Callable[..., None], work: Callable[..., list[int]]
) -> None:
    number, interrupted = 0, True
    while interrupted:
        number += 17
        db = make_database(DDL)
        write(db, "t", (1, "a", 10), (2, "a", 20), (3, "b", 30))
        t, r = db.tables["t"], db.tables["r"]
        old = db.begin()
        before = rows(db, old)
        write(db, "t", (3, "c", 33))
        write(db, "r", (99, "former"))
        start = db.begin()
        unchanged = rows(db, start)
        txn = db.begin()
        keys = work(txn, t, r)
        writing(txn).end_statement()
        expected = rows(db, txn)
        sys.settrace(InterruptAt(number))
        try:
            txn.commit()
            interrupted = False
        except KeyboardInterrupt:
            pass
        finally:
            sys.settrace(None)
        new = db.begin()
        seen = rows(db, new)
        if db.head[0] == start.snapshot:
            expected = unchanged  # the interrupt came before anything was published
        assert seen == expected, number
        assert rows(db, old) == before, number
        assert rows(db, start) == unchanged, number
        t.check()
        r.check()
        if seen != unchanged:
            changes = list(next(db.exchange.read_changes({"t": {0: 4}})).changes)
            assert sorted(change[0] for change in changes) == keys
        for open_one in (old, start, new):
            open_one.end()
        write(db, "t", (9, "a", 90))
        assert not t.storage._chains
    assert number > 100
