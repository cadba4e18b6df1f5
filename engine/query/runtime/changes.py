"""The names that the generated code of a change calls."""

from typing import Final, NoReturn

from exdbsql.engine.query.runtime.large_changes import all_found, all_locked, put_aside, spill_result, taken_back
from exdbsql.engine.txn.large.backlog import bounded_keys
from exdbsql.engine.txn.large.pending_rows import source_batches, target_batches
from exdbsql.engine.txn.row_locks import in_batches, lock_found
from exdbsql.engine.txn.writes.conflicts import find_conflict, find_conflicts, independent_rows, lock_proposed
from exdbsql.engine.txn.writes.references import check_references
from exdbsql.engine.txn.writes.rows import check_keys, insert_rows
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


_STEPS: Final = lock_found, in_batches, insert_rows, check_keys, check_references, Statement
_UPSERTS: Final = lock_proposed, independent_rows, find_conflict, find_conflicts
_BOUNDS: Final = all_found, all_locked, source_batches, target_batches, put_aside, taken_back, spill_result

NAMES: Final[dict[str, object]] = {
    one.__name__: one
    for one in (*_STEPS, *_BOUNDS, *_UPSERTS, bounded_keys, merges_twice, conflicts_twice, write_check_violation)
}
