"""Finds the definitions whose results may depend on the time zone, and refuses new ones that would compute in UTC."""

from collections.abc import Iterator
from functools import partial

from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.ir.expressions import Clock
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.zone_dependence import converts_zone
from exdbsql.engine.query.semantics.operators import assigned
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.sqlstate import INVALID_OBJECT_DEFINITION
from exdbsql.schema.types.nested_types import user_types
from exdbsql.schema.types.sql_types import SqlType


def reads_zone(
    dictionary: Dictionary,
    table: Table,
    text: str,
    target: SqlType | None = None,
    *,
    trusts_routines: bool = False,
    inlines: bool = False,
) -> bool:
    """Whether the zone that a definition chooses may change an expression, or its conversion to `target`.

    An expression that reads the clock always uses the session's zone. DDL reports an invalid expression later.
    With `inlines`, a simple SQL routine is judged by its body instead of its signature.
    """
    place = "an index predicate" if inlines else "CHECK"
    try:
        context, node, value = stored_expression(text, dictionary, table, ROW_REL, place)
        value = value if target is None else assigned(context, node, value, target, "")
    except (DataError, NotSupportedError, ProgrammingError):
        return False
    return converts_zone(value, trusts_routines=trusts_routines) and not any(
        isinstance(part, Clock) for part in walk(value)
    )


def refuse_zone_readers(before: Dictionary, made: Dictionary, owner: str) -> None:
    """Raise 42P17 for a definition that computes in UTC and may read the zone, unless it did so before.

    `owner` is a table, or a domain, which includes the tables that have it.
    """
    for old, new in changed_tables(before, made):
        if new and owner in (new.name, *(one.name for c in new.columns for one in user_types(c.domain or c.type))):
            parent = new.partition_of and before.tables.get(new.partition_of.parent)
            if subject := next(_new_zone_readers(before, old or parent, made, new), None):
                raise _zone_error(subject, new)


def refuse_zone_callers(before: Dictionary, made: Dictionary, table: Table) -> None:
    """Like `refuse_zone_readers`, for a table whose routines have changed."""
    former = set(_new_zone_readers(before, None, before, table))
    for subject in _new_zone_readers(made, None, made, table):
        if subject not in former:
            raise _zone_error(subject, table)


def _zone_error(subject: str, table: Table) -> ProgrammingError:
    return ProgrammingError(
        f'{subject} of "{bare_name(table.name)}" must not depend on the time zone',
        sqlstate=INVALID_OBJECT_DEFINITION,
        detail="All sessions and nodes must compute the same value.",
        hint="Name a zone with AT TIME ZONE. Pass such a timestamp to a routine, or give it SET TimeZone.",
    )


def has_zone_readers(dictionary: Dictionary, table: Table) -> bool:
    """Whether `refuse_zone_readers` would refuse a stored table as a new one."""
    return any(_new_zone_readers(dictionary, None, dictionary, table))


def _new_zone_readers(before: Dictionary, old: Table | None, made: Dictionary, new: Table) -> Iterator[str]:
    former = list(_expressions(before, old)) if old else []
    keeps_types = old is None or all(a.type == b.type for a, b in zip(old.columns, new.columns, strict=False))
    for subject, text, kind in _expressions(made, new):
        if keeps_types and (subject, text, kind) in former:
            continue
        is_index = subject.startswith("index")  # A session in another zone uses no index on a routine.
        reads = partial(reads_zone, trusts_routines=is_index, inlines=not is_index)
        if reads(made, new, text, kind):
            is_copy = old is not None and old.id != new.id  # A partition copies its parent's, under other names.
            same = (one for one in former if (one[1] == text if is_copy else one[0] == subject))
            if not (old and any(reads(before, old, *one[1:]) for one in same)):
                yield subject


def _expressions(dictionary: Dictionary, table: Table) -> Iterator[tuple[str, str, SqlType | None]]:
    """The description, the text and the target type of each expression of a table that computes in UTC."""
    for check in expanded(table).checks:
        if not check.uses_session_zone:
            yield f'check constraint "{bare_name(check.name)}"', check.expression, None
    for column in table.columns:
        if column.generated is not None:
            yield f'generated column "{column.name}"', column.generated, column.type
    for index in dictionary.indexes_of(table.name):
        yield from ((f'index "{bare_name(index.name)}"', text, None) for text, _ in index_expressions(index))
