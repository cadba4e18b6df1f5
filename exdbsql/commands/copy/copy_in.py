"""Executes COPY FROM in a session.

Input is parsed as it arrives, so errors are reported early. Many rows wait in a temporary file. `finish` inserts all
rows as one statement. The database does not change before that, so an aborted COPY has no effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import compress
from typing import Any, Final, Protocol

from exdbsql.commands.cluster_calls import ClusterSession
from exdbsql.commands.context import CommandSession
from exdbsql.commands.copy.advice import BLANK_LINE
from exdbsql.commands.copy.binary_format import BinaryReader
from exdbsql.commands.copy.date_order import DateOrder
from exdbsql.commands.copy.reading import RowReader, place, type_mismatch
from exdbsql.commands.copy.writing import RowWriter
from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.common.large_input import COPIES, LARGE_BYTES, Reserving
from exdbsql.common.result import Answer, Shape
from exdbsql.engine.mvcc.base.row_sizes import refuse_for_lack_of_memory, refuse_growth, rows_size_function
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.batches import Batch
from exdbsql.engine.query.binder.changes.triggers import view_as_table
from exdbsql.engine.query.binder.queries.view_rules import has_instead_of
from exdbsql.engine.query.codegen.change_steps import references_itself
from exdbsql.engine.txn.large.pending_rows import PendingRows
from exdbsql.engine.txn.large.spilling import sampled_size, spill_table
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.errors import (
    DataError,
    Error,
    IntegrityError,
    NotSupportedError,
    ProgrammingError,
)
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK
from exdbsql.schema.lexer.identifiers import did_you_mean, quote_names
from exdbsql.schema.model.objects.table import REPLICATED, Column, Identity, Table
from exdbsql.schema.model.row_security import is_restricted
from exdbsql.schema.threads.cancellation import StatementCancelled
from exdbsql.schema.types.wider_types import includes
from exdbsql.schema.values.object_names import with_names

PIECE: Final = 32 * 1024
"""Characters or bytes that are read at once: so few rows that what is made of them on the way is gone before the collector has promoted it."""
_BATCH: Final = 1000


class CopyingSession(ClusterSession, Protocol):
    """A session with its running COPY FROM."""

    copying: CopyIn | None

    @property
    def reservation(self) -> Reserving:
        """The memory that it has set aside."""


class CopyIn:
    """A COPY FROM STDIN in progress.

    Raises:
        ProgrammingError: no such table or column (42P01, 42703), a generated column (42P10).
        NotSupportedError: a condition on a column that is not among those named.
    """

    def __init__(self, session: CopyingSession, copy: Copy) -> None:
        self._session = session
        self.statement = copy
        if (
            session.coordination.waits and copy.table not in session.dictionary.views
        ):  # the columns must not change while the rows arrive
            session.coordination.lock_weakly(frozenset({(_table_of(session, copy).id, ACCESS_SHARE_LOCK)}))
        table = _table_of(session, copy)
        self._columns = _columns_of(table, copy)
        self._insert = _insert_text(session.names.shown(table.name), self._columns)
        session.check_may_run(session.plan(self._insert))
        if is_restricted(session.dictionary, table.name, session.settings.current_user):
            raise NotSupportedError(
                "COPY FROM not supported with row-level security", hint="Use INSERT statements instead."
            )
        names = [column.name for column in self._columns]
        kinds = [column.type for column in self._columns]
        self._reader = RowReader(table.name, names, kinds, copy.options)
        self._binary = (
            with_names(session.object_names, BinaryReader, kinds, copy.options.encoding)
            if copy.options.is_binary
            else None
        )
        self._is_wanted = _condition(session, copy, table, self._columns)
        self._dates = DateOrder()
        self._table, self._pending = table, PendingRows(session.engine, table)
        self._size_of_rows = rows_size_function(_input_table(table, self._columns))
        self._received = self._decoded = 0
        self._failure: Error | None = None
        session.copying = self

    @property
    def width(self) -> int:
        """The number of input columns."""
        return len(self._columns)

    @property
    def is_logged(self) -> bool:
        """As :meth:`Session.is_logged`, of what `finish` commits."""
        return self._session.is_logged(self._insert)

    def cancel(self) -> None:
        """Make the next call fail with 57014. Any thread may call."""
        self.fail(StatementCancelled.error())

    def fail(self, error: Error) -> None:
        """Make all further calls raise the first error. Rows may be missing, so the COPY must not finish."""
        self._failure = self._failure or error

    def _carry_out[T](self, work: Callable[..., T], *arguments: Any) -> T:
        if self._failure is not None:
            self.abort(self._failure.message)
            raise self._failure
        try:
            made: T = self._session.run_cancellable(work, *arguments)
        except BaseException as problem:
            self.fail(problem if isinstance(problem, Error) else StatementCancelled.error())
            raise
        return made

    def write(self, data: bytes | str) -> None:
        """More of the text; errors as :meth:`RowReader.feed`, and 53200 where the database has no room for it."""
        for start in range(0, len(data), PIECE):
            self._carry_out(self._dates.examine, self._feed, data[start : start + PIECE])

    def write_all(self, chunks: Iterable[bytes | str]) -> None:
        """Write each chunk."""
        for chunk in chunks:
            self.write(chunk)

    def write_rows(self, rows: Iterable[Sequence[Any]]) -> None:
        """Rows of Python values; errors as :meth:`RowReader.add`."""
        self._carry_out(self._dates.examine, self._reader.add, rows)
        self._carry_out(self._keep_rows)

    def finish(self) -> Answer:
        """Insert what was read; how many rows.

        Raises:
            IntegrityError: a constraint; with the line as its context, where it is known.
            Error: as an INSERT.
        """
        self._carry_out(self._dates.examine, self._feed, b"", True)
        self._session.copying = None
        count = self._insert_rows()
        for notice in (*self._reader.notices(), *self._dates.notices()):
            self._session.notice(notice)
        if self.statement.file is None:
            self._session.record_copy(count)
        return Shape("COPY"), None, count, None

    def _insert_rows(self) -> int:
        while True:
            planned = self._session.plan(self._insert)
            if not self._fits(_table_of(self._session, self.statement)):
                raise type_mismatch([column.name for column in self._columns])
            with suppress(DefinitionsChanged):
                return self._session.run_batch(planned, range(len(self._pending)), partial(self._run, planned))

    def _fits(self, table: Table) -> bool:
        """Whether the parsed rows fit the table after DDL. No lock delays another node's DDL on a node-local table."""
        former = self._table.column_names
        if table.kind is REPLICATED or table.id != self._table.id or table.column_names[: len(former)] != former:
            return _columns_of(table, self.statement) == self._columns
        return all(includes(table.column(old.name).type, old.type) for old in self._columns)

    def abort(self, reason: str) -> None:
        """Give it up: what was written is forgotten, and an open transaction has failed."""
        self._forget_rows()
        self._session.copying = None
        self._session.block.fail()

    def _feed(self, data: bytes | str, last: bool = False) -> None:
        with self._room_for_record():
            if self._binary is None:
                self._reader.feed(data, last=last)
            elif data or self._received:  # write_rows needs no header
                self._add_decoded(self._binary.feed(data, last=last))
            self._received += len(data)
            self._keep_rows()
        engine = self._session.engine
        if engine.placement.allows_disk(self._table):
            return
        if engine.memory.limit is not None and engine.memory.used + self._received > engine.memory.limit:
            self._forget_rows()
            raise refuse_growth(engine.memory.limit, engine.memory.used, self._received)
        if engine.memory.allowed_growth is not None and self._received > engine.memory.allowed_growth:
            self._forget_rows()
            raise refuse_for_lack_of_memory(self._received)

    @contextmanager
    def _room_for_record(self) -> Iterator[None]:
        """Reserve the memory of a large record, which the next piece may complete."""
        size = (self._binary or self._reader).unfinished_bytes
        with ExitStack() as stack:
            if size > LARGE_BYTES:
                subject = f"a COPY record of more than {size} bytes"
                try:
                    stack.enter_context(self._session.reservation.holding(COPIES * size, subject))
                except Error as error:
                    raise error if self._binary else self._reader.at_unfinished(error) from None
            yield

    def _forget_rows(self) -> None:
        self._reader.take()
        self._pending = PendingRows(self._session.engine, self._table)

    def _add_decoded(self, decoded: Iterable[tuple[Any, ...]]) -> None:
        rows, lines = self._reader.rows, self._reader.lines
        try:
            for row in decoded:
                self._decoded += 1
                rows.append(row)
                lines.append(self._decoded)
        except DataError as error:
            error.context = place(self.statement.table, self._decoded + 1)
            raise

    def _keep_rows(self) -> None:
        """Move the parsed rows that satisfy WHERE to the pending ones."""
        rows, lines = self._reader.take()
        if self._is_wanted is not None:
            wanted = list(map(self._is_wanted, rows))
            rows, lines = list(compress(rows, wanted)), list(compress(lines, wanted))
        if rows:
            self._pending.add(rows, sampled_size(rows, self._size_of_rows), lines)

    # --- the statement, and the row at which it fails ------------------------------------------------------------------

    def _run(self, planned: PlannedStatement, transaction: Transaction, _: object) -> int:
        pending = self._pending
        if pending.is_spilled and (store := transaction.definitions.tables.get(self._table.name)) is not None:
            spill_table(transaction, store)
        if planned.statement.calls_routines:
            return self._insert_each(planned, transaction)
        if pending.is_spilled and references_itself(_table_of(self._session, self.statement)):
            with self._naming_line(planned, transaction, pending.batches()):
                return _batch_of(planned).call(transaction, (map(planned.bind, pending.rows()),))
        count = 0
        for rows, lines in pending.batches():
            with self._naming_line(planned, transaction, [(rows, lines)]):
                count += planned.run_many(transaction, rows)
        return count

    @contextmanager
    def _naming_line(
        self, planned: PlannedStatement, transaction: Transaction, batches: Iterable[tuple[list[Row], Iterable[int]]]
    ) -> Iterator[None]:
        """Give the error of a block that inserts `batches` the line of its row."""
        mark = transaction.savepoint()
        try:
            yield
        except (IntegrityError, DataError) as error:
            if error.sqlstate != states.FOREIGN_KEY_VIOLATION:  # that is found when all rows are there
                transaction.rollback_to(mark)
                for rows, lines in batches:
                    if (at := _first_wrong(planned, transaction, rows, error.sqlstate)) is not None:
                        error.context = place(self.statement.table, [*lines][at], value=self._text_of(rows[at]))
                        if self.statement.options.is_csv and all(value is None for value in rows[at]):
                            error.hint = BLANK_LINE
                        break
            raise

    def _insert_each(self, planned: PlannedStatement, transaction: Transaction) -> int:
        """Insert rows that routines can observe. The statement takes them one by one, so the line of an error is known."""
        current: list[tuple[Row, int]] = []

        def bound() -> Iterator[tuple[Any, ...]]:
            for rows, lines in self._pending.batches():
                for pair in zip(rows, lines, strict=True):
                    current[:] = [pair]
                    yield planned.bind(pair[0])
            current.clear()

        try:
            return _batch_of(planned).call(transaction, (bound(),))
        except Error as error:
            for row, line in current:
                where = place(self.statement.table, line, value=self._text_of(row))
                error.context = f"{error.context}\n{where}" if error.context else where
            raise

    def _text_of(self, row: tuple[Any, ...]) -> str:
        columns = self._columns
        options = replace(self.statement.options, encoding="utf-8")
        writer = RowWriter([column.name for column in columns], [column.type for column in columns], options)
        return writer.text([row]).decode().rstrip("\n")


def _batch_of(planned: PlannedStatement) -> Batch:
    if (batch := planned.statement.batch.get()) is None:
        raise DefinitionsChanged
    return batch


def _first_wrong(planned: PlannedStatement, transaction: Transaction, rows: Sequence[Any], sqlstate: str) -> int | None:
    """The place of the first row that cannot be inserted after those before it; None where none is found."""
    for start in range(0, len(rows), _BATCH):
        batch, mark = rows[start : start + _BATCH], transaction.savepoint()
        try:
            planned.run_many(transaction, batch)
        except IntegrityError, DataError:
            transaction.rollback_to(mark)
            for at, row in enumerate(batch, start):
                try:
                    planned.run_many(transaction, [row])
                except (IntegrityError, DataError) as error:
                    return at if error.sqlstate == sqlstate else None
            return None
    return None


# --- the statement's parts ---------------------------------------------------------------------------------------------


def _table_of(session: CommandSession, copy: Copy) -> Table:
    dictionary = session.dictionary
    store = session.tables.get(copy.table)
    if store is not None:
        return store.definition
    if (view := dictionary.views.get(copy.table)) is not None:
        if has_instead_of(dictionary, view, "INSERT"):
            return view_as_table(dictionary, view)
        hint = "To enable copying to a view, provide an INSTEAD OF INSERT trigger."
        raise ProgrammingError(f'cannot copy to view "{copy.table}"', sqlstate=states.WRONG_OBJECT_TYPE, hint=hint)
    refuse_system_relation(copy.table, "COPY into")
    raise no_relation(copy, dictionary.tables)


def no_relation(copy: Copy, known: Iterable[str]) -> ProgrammingError:
    """There is no such table."""
    return ProgrammingError(
        f'relation "{copy.table}" does not exist',
        sqlstate=states.UNDEFINED_TABLE,
        hint=did_you_mean(copy.table, known),
        position=copy.position,
        statement=copy.text,
    )


def _columns_of(table: Table, copy: Copy) -> tuple[Column, ...]:
    return tuple(table.column(name) for name in column_names(table, copy))


def column_names(table: Table, copy: Copy) -> tuple[str, ...]:
    """The columns that COPY of a table means.

    Raises:
        ProgrammingError: 42703, 42701, 42P10.
    """
    if not copy.columns:
        chosen = tuple(column.name for column in table.columns if column.generated is None)
    else:
        chosen = copy.columns
    for number, name in enumerate(chosen):
        if not table.has_column(name):
            raise _no_column(f'column "{name}" of relation "{table.name}" does not exist', name, table)
        if name in chosen[:number]:
            raise ProgrammingError(f'column "{name}" specified more than once', sqlstate=states.DUPLICATE_COLUMN)
        if table.column(name).generated is not None:
            raise ProgrammingError(
                f'column "{name}" is a generated column',
                sqlstate=states.INVALID_COLUMN_REFERENCE,
                detail="Generated columns cannot be used in COPY.",
            )
    check_forced(copy, table, chosen)
    return chosen


def check_forced(copy: Copy, table: Table | None, chosen: Sequence[str]) -> None:
    """The columns of FORCE_QUOTE and its siblings must be among those copied.

    Raises:
        ProgrammingError: 42703, 42P10.
    """
    options = copy.options
    for option in ("force_quote", "force_null", "force_not_null"):
        for name in getattr(options, option):
            if name == "*" or name in chosen:
                continue
            if table is None or not table.has_column(name):
                whose = "" if table is None else f' of relation "{table.name}"'
                raise _no_column(f'column "{name}"{whose} does not exist', name, table)
            raise ProgrammingError(
                f'{option.upper()} column "{name}" not referenced by COPY', sqlstate=states.INVALID_COLUMN_REFERENCE
            )


def _no_column(message: str, name: str, table: Table | None) -> ProgrammingError:
    hint = None if table is None else did_you_mean(name, table.column_names)
    return ProgrammingError(message, sqlstate=states.UNDEFINED_COLUMN, hint=hint)


def _insert_text(table: str, columns: Sequence[Column]) -> str:
    names = quote_names(column.name for column in columns)
    overriding = "OVERRIDING SYSTEM VALUE " if any(column.identity is Identity.ALWAYS for column in columns) else ""
    places = ", ".join(f"${number}" for number in range(1, len(columns) + 1))
    return f"INSERT INTO {table} ({names}) {overriding}VALUES ({places})"


def _input_table(table: Table, columns: tuple[Column, ...]) -> Table:
    return replace(table, columns=columns, primary_key=None, uniques=(), checks=(), foreign_keys=())


def _condition(
    session: CommandSession, copy: Copy, table: Table, columns: tuple[Column, ...]
) -> Callable[[tuple[Any, ...]], bool] | None:
    """WHERE as a function of a row as it was read."""
    if not copy.where:
        return None
    from exdbsql.engine.query.bound.literals import with_iso_dates
    from exdbsql.engine.query.definitions.row_functions import condition_function
    from exdbsql.schema.bound.binder import authorized_text
    from exdbsql.schema.model.entries.stored_texts import StoredText
    from exdbsql.schema.model.text.expressions import check_expression

    names = [column.name for column in columns]
    text = check_expression(copy.where, table.name, table.column_names)
    text = with_iso_dates(StoredText(text, "check", table), session.dictionary)
    authorized_text(session.settings.current_user, StoredText(text, "check", table), session.dictionary)
    try:
        return condition_function(text, session.catalog, _input_table(table, columns), uses_session_zone=True)
    except ProgrammingError as error:
        if error.sqlstate == states.UNDEFINED_COLUMN:
            raise NotSupportedError(
                f"COPY FROM ... WHERE on a column outside the input columns ({', '.join(names)}) is not supported"
            ) from error
        raise
