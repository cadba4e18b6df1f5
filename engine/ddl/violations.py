"""Finds the rows that break the constraints of their table (:mod:`exdbsql.schema.model.late_constraints`).

It ignores NOT VALID constraints, which promise nothing about stored rows. It also ignores a CHECK that is not
immutable or uses the writer's time zone. Routines run without a session, as in an index.
"""

import logging
from collections.abc import Callable, Generator
from contextlib import closing
from functools import partial
from itertools import islice
from time import monotonic
from typing import Final

from exdbsql.engine.mvcc.base.expression_errors import with_known_errors
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import unique_violation
from exdbsql.engine.txn.integrity.foreign_keys import Reference
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.errors import DataError, Error, IntegrityError, NotSupportedError, OperationalError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.threads.jobs import LOW
from exdbsql.schema.threads.on_demand import OnDemand
from exdbsql.schema.threads.steps import Steps

_ROWS_PER_STEP: Final = 256
_QUIET_S: Final = 600.0
"""A table gets one warning in this time, because a migration adds many constraints."""


RowCheck = Callable[[Row], Error | None]


def row_check(table: Table, dictionary: Dictionary) -> RowCheck:
    """Compile a function that returns a row's first error for NOT NULL and CHECK, or None."""
    table, immutable = expanded(table), compiler().check_is_immutable
    checks = [
        one for one in table.checks if one.is_valid and not one.uses_session_zone and immutable(dictionary, table, one)
    ]
    checks.sort(key=partial(compiler().check_is_volatile, dictionary, table))  # Those with routines come last.
    accepted = compiler().accepted_function(table, Definitions(dictionary, {}), checks)
    accepted = with_known_errors(f"a constraint of table {table.name}", accepted)

    def violation(row: Row) -> Error | None:
        try:
            accepted(row)
        except OperationalError:
            raise
        except NotSupportedError:  # A routine needs a session, although it is declared IMMUTABLE.
            pass
        except Error as error:
            return error.with_traceback(None)
        return None

    return violation


def current_row_check(database: EngineState, table: Table) -> Callable[[], RowCheck]:
    """Return `StoredTable.row_check`. It compiles on first use, and again after a routine has changed."""
    kept: tuple[object, RowCheck] | None = None

    def current() -> RowCheck:
        nonlocal kept
        dictionary = database.dictionary
        if kept is None or kept[0] is not dictionary.routines:
            kept = dictionary.routines, row_check(table, dictionary)
        return kept[1]

    return current


def _violation_of(reads: Reads, store: StoredTable, references: tuple[Reference, ...], row: Row) -> Error | None:
    """Return a visible row's first error for an index or one of its table's foreign keys, or None."""
    try:
        for index in store.unique_indexes:
            if not index.is_null(value := index.verify(row)) and len([*islice(reads.seek_items(index, value), 2)]) > 1:
                return unique_violation(store, index, value, row)
        for one in references:
            if one.key.is_valid and one.whole is None:
                one.check_match(value := one.child_value(row))
                if not one.is_null(value) and one.parent_key_seen(reads, value) is None:
                    return one.missing_parent(value)
    except (IntegrityError, DataError) as error:
        return error.with_traceback(None)
    return None


def scan_rows(database: EngineState, table_id: int) -> Generator[tuple[StoredTable, Row, Error | None]]:
    """Yield each committed row with its first error, from one snapshot. A dropped table has none."""
    with database.commit_lock:  # The definitions belong to the snapshot, and the rows of a commit with DDL are in it.
        if (store := database.tables_by_id.get(table_id)) is None:
            return
        check, references = store.row_check(), database.links.outgoing.get(store, ())
        reader = database.begin(read_only=True)
    try:
        for row in reader.scan_in_batches(store):
            yield store, row, check(row) or _violation_of(reader, store, references, row)
    finally:
        reader.end()


class ViolationScans:
    """Scans the tables that have got a late constraint, in one background job, and warns of those with violations."""

    def __init__(self, database: EngineState) -> None:
        self._database, self._due, self._quiet_until = database, set[int](), dict[int, float]()
        self._job = OnDemand(database.jobs, "constraint check", LOW, self._steps)

    def request(self, table_id: int) -> None:
        """Have a table scanned. This does not block."""
        self._due.add(table_id)
        self._job.request()

    def _steps(self) -> Steps[None]:
        try:
            while self._due:
                if self._quiet_until.get(table_id := self._due.pop(), 0.0) <= monotonic():
                    yield from self._scan(table_id)
        except Error:
            if not self._database.health.is_closed:
                raise

    def _scan(self, table_id: int) -> Steps[None]:
        with closing(scan_rows(self._database, table_id)) as rows:
            for number, (store, _, error) in enumerate(rows, 1):
                if error is not None:
                    self._quiet_until[table_id] = monotonic() + _QUIET_S
                    logging.getLogger("exdbsql.engine").warning(
                        "table %s has older rows on this node that break a new constraint (%s). All rows are kept, but "
                        "other nodes quarantine these. exdb_violations lists them. Correct or delete them.",
                        without_prefixes(store.name),
                        without_prefixes(error.message),
                    )
                if error is not None or self._database.health.is_closed:
                    return
                if number % _ROWS_PER_STEP == 0:
                    yield _ROWS_PER_STEP
