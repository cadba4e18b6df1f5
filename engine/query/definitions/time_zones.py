"""Finds the definitions whose results may depend on the time zone or other state of a session, and refuses new ones."""

from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.definitions.expression_checks import needs_transaction
from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.setting_dependence import IN_SESSION
from exdbsql.engine.query.ir.zone_dependence import converts_zone, has_style_reader
from exdbsql.engine.query.semantics.operators import assigned
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.sqlstate import INVALID_OBJECT_DEFINITION
from exdbsql.schema.types.nested_types import user_types
from exdbsql.schema.types.sql_types import SqlType

_SESSION_FUNCTIONS: Final = ("current_schemas", "pg_is_in_recovery")
_SESSION_SETTINGS: Final = ("timezone", "datestyle", "intervalstyle", "search_path", "client_encoding")
"""The preset settings that a session can change. Binding refuses those that are not preset."""
_REMEDIES: Final = {
    "the time zone": "Name a zone with AT TIME ZONE. Pass such a timestamp to a routine, or give it SET TimeZone.",
    "DateStyle": "Name the format, as in to_date(value, 'YYYY-MM-DD') or to_char(value::timestamp, 'YYYY-MM-DD').",
    "the session": "Write a constant instead of the setting or the catalog function, or fill a column with a trigger.",
}


class _Expression(NamedTuple):
    """An expression of a table. A "key" belongs to a unique index or an exclusion constraint."""

    kind: Literal["check", "column", "index", "key"]
    subject: str
    text: str
    target: SqlType | None = None


def reads_zone(
    dictionary: Dictionary,
    table: Table,
    text: str,
    target: SqlType | None = None,
    *,
    is_index: bool = False,
    inlines: bool = False,
) -> bool:
    """Whether the zone that a definition chooses may change an expression, or its conversion to `target`.

    An expression that reads the clock always uses the session's zone. DDL reports an invalid expression later.
    With `inlines`, a simple SQL routine is judged by its body instead of its signature.
    """
    if (value := _bound(dictionary, table, text, target, "an index predicate" if inlines else "CHECK")) is None:
        return False
    return converts_zone(value, is_index=is_index) and not any(isinstance(part, Clock) for part in walk(value))


def _bound(dictionary: Dictionary, table: Table, text: str, target: SqlType | None, place: str) -> Expr | None:
    try:
        context, node, value = stored_expression(text, dictionary, table, ROW_REL, place)
        return value if target is None else assigned(context, node, value, target, "")
    except DataError, NotSupportedError, ProgrammingError:
        return None


def refuse_zone_readers(before: Dictionary, made: Dictionary, owner: str) -> None:
    """Raise 42P17 for a definition that all sessions must compute alike and that depends on one, unless it did before.

    `owner` is a table, or a domain, which includes the tables that have it.
    """
    for old, new in changed_tables(before, made):
        if new and owner in (new.name, *(one.name for c in new.columns for one in user_types(c.domain or c.type))):
            parent = new.partition_of and before.tables.get(new.partition_of.parent)
            if found := next(_new_readers(before, old or parent, made, new), None):
                raise _dependence_error(new, *found)


def refuse_zone_callers(before: Dictionary, made: Dictionary, table: Table) -> None:
    """Like `refuse_zone_readers`, for a table whose routines have changed."""
    former = set(_new_readers(before, None, before, table))
    for found in _new_readers(made, None, made, table):
        if found not in former:
            raise _dependence_error(table, *found)


def _dependence_error(table: Table, subject: str, cause: str) -> ProgrammingError:
    return ProgrammingError(
        f'{subject} of "{bare_name(table.name)}" must not depend on {cause}',
        sqlstate=INVALID_OBJECT_DEFINITION,
        detail="All sessions and nodes must compute the same value.",
        hint=_REMEDIES[cause],
    )


def has_zone_readers(dictionary: Dictionary, table: Table) -> bool:
    """Whether `refuse_zone_readers` would refuse a stored table as a new one."""
    return any(_new_readers(dictionary, None, dictionary, table))


def _new_readers(before: Dictionary, old: Table | None, made: Dictionary, new: Table) -> Iterator[tuple[str, str]]:
    """The description of each expression that has a new dependence, with a key of `_REMEDIES`."""
    former = list(_expressions(before, old)) if old else []
    keeps_types = old is None or all(a.type == b.type for a, b in zip(old.columns, new.columns, strict=False))
    is_copy = old is not None and old.id != new.id  # A partition copies its parent's, under other names.
    for one in _expressions(made, new):
        if not (keeps_types and one in former) and (cause := _dependence(made, new, one)):
            same = (was for was in former if (was.text == one.text if is_copy else was.subject == one.subject))
            if not (old and any(_dependence(before, old, was) for was in same)):
                yield one.subject, cause


def _dependence(dictionary: Dictionary, table: Table, one: _Expression) -> str | None:
    # Only a key that enforces something is judged by its routines' bodies. A session in another zone uses no such index.
    is_index, inlines = one.kind in ("index", "key"), one.kind != "index"
    if reads_zone(dictionary, table, one.text, one.target, is_index=is_index, inlines=inlines):
        return "the time zone"
    if (value := _bound(dictionary, table, one.text, one.target, "CHECK")) is None:
        return None
    if one.kind == "check":  # Only another site tests a row again, and it skips a check that needs a transaction.
        is_repeated = table.kind is TableKind.DISTRIBUTED and not needs_transaction(value)
        return "DateStyle" if is_repeated and has_style_reader(value) else None
    if any(isinstance(part, Call) and part.routine is None and _reads_session(part) for part in walk(value)):
        return "the session"
    return "DateStyle" if not is_index and has_style_reader(value) else None  # An index has a fixed style.


def _reads_session(call: Call) -> bool:
    """Whether a built-in call returns a setting of the session, or looks up objects in the catalogs."""
    if call.name == "current_setting":
        return isinstance(name := call.args[0], Const) and str(name.value).lower() in _SESSION_SETTINGS
    return call.name in _SESSION_FUNCTIONS or any(name == IN_SESSION for name, _ in call.names)


def _expressions(dictionary: Dictionary, table: Table) -> Iterator[_Expression]:
    """The expressions of a table that compute in UTC."""
    for check in expanded(table).checks:
        if not check.uses_session_zone:
            yield _Expression("check", f'check constraint "{bare_name(check.name)}"', check.expression)
    for column in table.columns:
        if column.generated is not None:
            yield _Expression("column", f'generated column "{column.name}"', column.generated, column.type)
    for index in dictionary.indexes_of(table.name):
        for text, _ in index_expressions(index):
            yield _Expression(
                "key" if index.unique or index.exclusion else "index", f'index "{bare_name(index.name)}"', text
            )
