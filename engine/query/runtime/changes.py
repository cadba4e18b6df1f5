"""The names that the generated code of a change calls.

Those in `_BOUNDS` keep the variables of a change (:mod:`exdbsql.engine.query.codegen.changes`) within bounded memory.
A change finds all its rows and locks them before it writes the first. So it never finds a row that it has written.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final, NoReturn

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.runtime.spilling.row_file import RowFile, buffered
from exdbsql.engine.query.runtime.spilling.work_area import FEW_ROWS, work_area
from exdbsql.engine.txn.large import pending_rows
from exdbsql.engine.txn.large.backlog import Backlog, bounded_keys, room_for
from exdbsql.engine.txn.large.pending_rows import source_batches, target_batches
from exdbsql.engine.txn.row_locks import in_batches, lock_found
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.conflicts import find_conflict, find_conflicts, independent_rows, lock_proposed
from exdbsql.engine.txn.writes.references import check_references
from exdbsql.engine.txn.writes.rows import Changed, check_keys, insert_rows
from exdbsql.engine.txn.writes.statement import Statement
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.sqlstate import CARDINALITY_VIOLATION, INSUFFICIENT_PRIVILEGE, WITH_CHECK_OPTION_VIOLATION


def merges_twice() -> NoReturn:
    """Raise 21000 for a row that two actions of MERGE concern."""
    raise ProgrammingError(
        "MERGE command cannot affect row a second time",
        sqlstate=CARDINALITY_VIOLATION,
        hint="ensure that not more than one source row matches any one target row",
    )


def conflicts_twice() -> NoReturn:
    """Raise 21000 for a conflict with a row that the statement has written."""
    raise ProgrammingError(
        "ON CONFLICT DO UPDATE command cannot affect row a second time",
        sqlstate=CARDINALITY_VIOLATION,
        hint="two of the rows to insert have the same key",
    )


def write_check_violation(kind: str, name: str, table: str) -> NoReturn:
    """Raise the error of a `WriteCheck`. It omits the row, whose columns may be hidden from the role."""
    if kind == "view":
        message = f'new row violates check option for view "{bare_name(name)}"'
        raise ProgrammingError(message, sqlstate=WITH_CHECK_OPTION_VIOLATION)
    row = "target row" if kind == "merge" else "new row"
    policy = (f' "{name}"' if name else "") + ("" if kind == "policy" else " (USING expression)")
    message = f'{row} violates row-level security policy{policy} for table "{bare_name(table)}"'
    raise ProgrammingError(message, sqlstate=INSUFFICIENT_PRIVILEGE)


def all_found(txn: Transaction, store: StoredTable | None, items: Iterator[Any]) -> list[Any] | RowFile:
    """Read all items of a change. A view has no `store`."""
    first = [*islice(items, few := FEW_ROWS if store is None or store.is_on_disk else pending_rows.ONE_BATCH)]
    if len(first) < few:
        return first
    if not pending_rows.may_spill(txn, store):
        first += items
        return first
    return buffered(work_area(txn), chain(first, items))


def all_locked(txn: Transaction, lock: Callable[[list[Any]], list[Any]], found: RowFile) -> Iterable[Any]:
    """Return the result of `lock` for all items. Only the pages that it changes are written again."""
    txn.locker.expect(len(found))
    rechecked, start = RowFile(work_area(txn)), 0
    pages: list[tuple[Callable[[int], list[Any]], int]] = []
    while page := found.page(start):
        if (kept := lock(page)) is page:
            pages.append((found.page, start))
        else:
            pages.append((rechecked.block, rechecked.block_count))
            rechecked.append(kept)
        start += len(page)
    return chain.from_iterable(read(at) for read, at in pages)


def put_aside(txn: Transaction, aside: Backlog | None, writes: Changed, changed: Changed) -> Backlog | None:
    """Move the entries of both dictionaries to `aside` if they are too large, and return it."""
    if any(len(one) > room_for(txn, reversed(one.items())) for one in (writes, changed) if one):
        aside = aside or Backlog(txn)
        aside.add([(None, [([*writes.items()], [*changed.items()])])])
        writes.clear()
        changed.clear()
    return aside


def taken_back(aside: Backlog, rest: Iterable[tuple[Changed, Changed]]) -> Iterator[tuple[Changed, Changed]]:
    """Yield what was `put_aside`, and then the rest."""
    return chain(((dict(writes), dict(changed)) for writes, changed in aside), rest)


def spill_result(txn: Transaction, file: RowFile | None, rows: list[Row]) -> RowFile | None:
    """Move rows of RETURNING to `file`, and return it. It is created once the rows are too large."""
    if file or len(rows) > room_for(txn, reversed(rows)):
        file = file or RowFile(work_area(txn))
        file.extend(rows)
        rows.clear()
    return file


_STEPS: Final = lock_found, in_batches, insert_rows, check_keys, check_references, Statement
_UPSERTS: Final = lock_proposed, independent_rows, find_conflict, find_conflicts
_BOUNDS: Final = all_found, all_locked, source_batches, target_batches, put_aside, taken_back, spill_result

NAMES: Final[dict[str, object]] = {
    one.__name__: one
    for one in (*_STEPS, *_BOUNDS, *_UPSERTS, bounded_keys, merges_twice, conflicts_twice, write_check_violation)
}
