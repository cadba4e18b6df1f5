"""Finds the definitions whose results may depend on the time zone, and warns of those that compute in UTC."""

from collections.abc import Iterator

from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.ir.expressions import Clock
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.zone_dependence import converts_zone
from exdbsql.engine.query.semantics.operators import assigned
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import as_table, expanded
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.nested_types import user_types
from exdbsql.schema.types.sql_types import SqlType


def reads_zone(dictionary: Dictionary, table: Table, text: str, target: SqlType | None = None) -> bool:
    """Whether the zone that a definition chooses may change an expression, or its conversion to `target`.

    An expression that reads the clock always uses the session's zone. DDL reports an invalid expression later.
    """
    try:
        context, node, value = stored_expression(text, dictionary, table, ROW_REL, "CHECK")
        value = value if target is None else assigned(context, node, value, target, "")
    except (DataError, NotSupportedError, ProgrammingError):
        return False
    return converts_zone(value) and not any(isinstance(part, Clock) for part in walk(value))


def utc_warnings(before: Dictionary, made: Dictionary, owner: str | None = None) -> Iterator[str]:
    """A warning for each definition that computes in UTC and may read the zone, unless it did so before.

    `owner` limits them to one table, or to a domain and the tables that have it.
    """
    pairs = [(old, new) for old, new in changed_tables(before, made) if new]
    for name in before.types.changed_keys(made.types):
        if isinstance(domain := made.types.get(name), Domain):
            former = before.types.get(name)
            pairs.append((as_table(former) if isinstance(former, Domain) else None, as_table(domain)))
    for old, new in pairs:
        if owner not in (None, new.name, *(one.name for c in new.columns for one in user_types(c.domain or c.type))):
            continue
        known = set(_expressions(before, old)) if old else set()
        is_retyped = old is not None and any(a.type != b.type for a, b in zip(old.columns, new.columns, strict=False))
        found = (one for one in _expressions(made, new) if is_retyped or one not in known)
        for subject in dict.fromkeys(subject for subject, text, kind in found if reads_zone(made, new, text, kind)):
            if not (old and any(reads_zone(before, old, text, kind) for one, text, kind in known if one == subject)):
                yield (
                    f'{subject} of "{bare_name(new.name)}" computes in UTC, and not in the time zone of the session; '
                    "name a zone with AT TIME ZONE"
                )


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
