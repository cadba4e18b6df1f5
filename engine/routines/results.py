"""Turns the outcomes of embedded statements into the values of variables and of the routine's result."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import repeat
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.routines.casts import Casts, RowCast, Typed, declared_fields
from exdbsql.engine.routines.errors import fail
from exdbsql.engine.txn.routine_host import Columns, NestedStatement, RoutineHost, RowSource
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, raised_error
from exdbsql.schema.lexer.identifiers import quote_text
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.record import Record, Shape

_NO_COLUMNS: Final = Shape(())

Outcome = list[Row] | int
Finish = Callable[[Transaction, Any, Any, Row], Any]
"""``finish(txn, statement, outcome, values)``. The statement is None after EXECUTE of an empty text."""


def counted(txn: Transaction, statement: NestedStatement | None, outcome: Outcome, values: Row) -> int:
    """The number of rows, which are discarded."""
    return max(outcome, 0) if isinstance(outcome, int) else len(outcome)


def changed(txn: Transaction, statement: NestedStatement, outcome: Outcome, values: Row) -> int:
    """The number of rows of a statement that must return none."""
    if type(outcome) is not int:
        hint = "If you want to discard the results of a SELECT, use PERFORM instead."
        message = "query has no destination for result data"
        fail(sqlstate.SYNTAX_ERROR, message, hint if statement.tag == "SELECT" else None)
    return max(0, outcome)


def _columns(statement: NestedStatement) -> Columns:
    if statement.columns is None:
        fail(sqlstate.INVALID_CURSOR_DEFINITION, f"cannot open {statement.tag} query as cursor")
    return statement.columns


class SingleValue:
    """The value of an expression."""

    def __init__(self, casts: Casts, declared: SqlType | None, sql: nodes.Sql) -> None:
        self._cast, self._context = RowCast(casts, [declared]), "query: " + sql.shown.partition('"')[2][:-1]

    def __call__(self, txn: Transaction, statement: NestedStatement, rows: list[Row], values: Row) -> Any:
        columns = _columns(statement)
        if len(columns) != 1:
            message = f"query returned {len(columns)} columns"
            raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR, context=self._context)
        if len(rows) > 1:
            message = "query returned more than one row"
            raise ProgrammingError(message, sqlstate=sqlstate.CARDINALITY_VIOLATION, context=self._context)
        row, function = rows[0] if rows else (None,), self._cast.function(statement.record)
        return (row if function is None else function(txn, row))[0]


class Targets:
    """Converts rows for the targets of INTO or FOR.

    Args:
        types: those of several targets, or that of a row variable. With None, each row becomes a `Record`.
        follows: whether the types follow DDL. A row variable gets a `Record` if its type has changed.
    """

    def __init__(self, casts: Casts, types: Sequence[SqlType | None] | SqlType | None, follows: bool = False) -> None:
        self._casts, self._types, self._follows = casts, types, follows
        fields = declared_fields(types) if isinstance(types, SqlType) else types
        self._cast = None if fields is None else RowCast(casts, fields)
        self._of_nulls = RowCast(casts, fields or ())
        self._altered: tuple[Casts, Targets] | None = None

    def first(self, txn: Transaction, source: NestedStatement | RowSource, rows: list[Row]) -> tuple[int, Any]:
        """The number of rows and the first row. Without rows, all its fields are NULL."""
        shape, casts = source.record, self._casts
        row = rows[0] if rows else (None,) * len(shape.attributes)
        if self._cast is None:
            return len(rows), Record(row, shape)
        if self._follows and source.dictionary is not casts.unchanged_in and casts.at(source.dictionary) is not casts:
            return len(rows), next(iter(self.each(txn, source, [row])))
        if not (rows or isinstance(self._types, SqlType)) and any(shape.domains):
            return 0, self._of_nulls.rows(txn, _NO_COLUMNS, [()])[0]  # Unlike a row, a scalar is checked then.
        function = self._cast.function(shape)
        return len(rows), row if function is None else function(txn, row)

    def each(self, txn: Transaction, source: NestedStatement | RowSource, rows: Iterable[Row]) -> Iterable[Any]:
        """All rows, converted on demand."""
        shape = source.record
        if self._cast is None:
            return map(Record, rows, repeat(shape))
        if self._follows and (casts := self._casts.at(source.dictionary)) is not self._casts:
            types, altered = self._types or (), self._altered
            types = casts.present(types) if isinstance(types, SqlType) else [t and casts.present(t) for t in types]
            if altered is None or altered[0] is not casts:
                altered = self._altered = casts, Targets(casts, types)
            rows = altered[1].each(txn, source, rows)
            return map(Record, rows, repeat(shape_of(types))) if isinstance(types, SqlType) else rows
        function = self._cast.function(shape)
        return rows if function is None else (function(txn, row) for row in rows)


class Loop:
    """The `Finish` of FOR: 1 and the rows, or else `Targets.first` without a row."""

    def __init__(self, targets: Targets) -> None:
        self._targets = targets

    def __call__(self, txn: Transaction, statement: NestedStatement, rows: Iterable[Row], values: Row) -> Any:
        _columns(statement)  # It fails for a statement without a result.
        return (1, self._targets.each(txn, statement, rows)) if rows else self._targets.first(txn, statement, [])


def into(targets: Targets, node: nodes.Execute, prints_parameters: bool) -> Finish:
    """The `Finish` of a statement with INTO, whose result is that of `Targets.first`."""
    is_strict, is_dynamic = node.is_strict, isinstance(node.query, nodes.Dynamic)

    def finish(txn: Transaction, statement: NestedStatement, rows: Outcome, values: Row) -> tuple[int, Any]:
        if isinstance(rows, int) or statement.columns is None:
            fail(sqlstate.SYNTAX_ERROR, "INTO used with a command that cannot return data")
        if len(rows) != 1:
            if is_strict or (rows and not is_dynamic and statement.tag in ("INSERT", "UPDATE", "DELETE", "MERGE")):
                detail = _parameters(statement, values) if prints_parameters else None
                if not rows:
                    raise raised_error("query returned no rows", sqlstate.NO_DATA_FOUND, detail)
                hint = None if is_dynamic else "Make sure the query returns a single row, or use LIMIT 1."
                raise raised_error("query returned more than one row", sqlstate.TOO_MANY_ROWS, detail, hint)
            rows = rows if is_dynamic else rows[:1]
        return targets.first(txn, statement, rows)

    return finish


def _parameters(statement: NestedStatement, values: Row) -> str | None:
    pairs = sorted(zip(statement.uses, values, strict=True), key=lambda pair: pair[0].key.position)
    shown = [f"{v.key.name} = {'NULL' if value is None else quote_text(v.type.format(value))}" for v, value in pairs]
    return f"parameters: {', '.join(shown)}" if shown else None


class ResultRows:
    """The `Finish` of RETURN QUERY, whose result is a list of values of the routine's type.

    Attributes:
        domains: those of the output arguments, by position. A column that has another type is checked.
    """

    def __init__(self, casts: Casts, declared: SqlType, follows: bool = False) -> None:
        self._casts, self._declared, self._follows = casts, declared, follows
        self.domains: Mapping[int, SqlType] = {}
        self._type = kind = base_and_domain(declared)[0]
        mismatch = "structure of query does not match function result type"
        self._cast = RowCast(casts, declared_fields(kind) if kind.is_record else [declared], mismatch=mismatch)

    def __call__(self, txn: Transaction, statement: NestedStatement, rows: list[Row], values: Row) -> list[Any]:
        columns, kind, declared = _columns(statement), self._type, self._declared
        if self._follows and (casts := self._casts.at(statement.dictionary)) is not self._casts:
            present = casts.present(kind)
            if columns != kind.attributes:
                found = ResultRows(casts, present)(txn, statement, rows, values)
                return [self._casts.value(txn, (one, present), declared) for one in found]
        if not kind.is_record:
            return [row[0] for row in self._cast.rows(txn, statement.record, rows)]
        if kind.attributes is None:
            return list(map(Record, rows, repeat(Shape(columns))))
        records = list(map(Record, self._cast.rows(txn, statement.record, rows), repeat(shape_of(kind))))
        for at, domain in self.domains.items():
            for record in yielding(records) if statement.record.domains[at] != domain else ():
                self._casts.value(txn, (record[at], record.shape.types[at]), domain)
        return records if kind is declared else [self._casts.value(txn, (one, kind), declared) for one in records]


def require_row(typed: Typed) -> None:
    """Refuse a result that is neither a row nor NULL."""
    if typed[0] is not None and not typed[1].is_record:
        fail(sqlstate.DATATYPE_MISMATCH, "cannot return non-composite value from function returning composite type")


def returned_row(casts: Casts, declared: SqlType, mismatch: str, follows: bool = False) -> Callable[..., Record | None]:
    """The function that checks the value after RETURN or RETURN NEXT against a row type."""
    kind = base_and_domain(declared)[0]
    cast = RowCast(casts, declared_fields(kind), kind, mismatch)

    def checked(host: RoutineHost, txn: Transaction, typed: Typed) -> Record | None:
        value: Record | None = typed[0]
        if value is not None and kind.attributes is not None:
            if (
                follows
                and value.shape.attributes != kind.attributes
                and (now := casts.at(host.dictionary)) is not casts
            ):
                present = now.present(kind)
                value = casts.value(txn, (returned_row(now, present, mismatch)(host, txn, typed), present), kind)
            else:
                value = cast.record(txn, value)
        return value if kind is declared else casts.value(txn, (value, kind), declared)

    return checked


def outputs(variables: Mapping[int | str, nodes.Variable]) -> Finish:
    """The `Finish` of CALL, whose result has the new `Typed` value of each variable that is an output argument."""

    def finish(txn: Transaction, statement: NestedStatement, rows: list[Row], values: Row) -> dict[Any, Any]:
        arguments = () if statement.called is None else statement.called.arguments
        written = [(at, one.name) for at, one in enumerate(arguments) if one.mode in ("out", "inout")]
        results = {}
        for column, (at, name) in enumerate(written):
            variable = variables.get(at) or variables.get(name)
            if variable is None:
                shown = f'"{name}"' if name else at + 1
                message = (
                    f"procedure parameter {shown} is an output parameter but corresponding argument is not writable"
                )
                fail(sqlstate.SYNTAX_ERROR, message)
            if variable.is_constant:
                fail(sqlstate.ERROR_IN_ASSIGNMENT, f'variable "{variable.name}" is declared CONSTANT')
            results[variable] = rows[0][column], _columns(statement)[column][1]
        return results

    return finish


@contextmanager
def cursor_rows(host: RoutineHost, txn: Transaction, name: str, targets: Targets) -> Iterator[Any]:
    """The records of a FOR loop over a cursor, which is closed afterwards."""

    def records() -> Iterator[Record]:
        while (fetched := host.fetch(host.transaction(txn), name, "forward", 1))[1]:
            yield targets.first(txn, *fetched)[1]

    with host.loop_over(name):
        yield records()
