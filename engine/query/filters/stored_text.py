"""The text of a row filter that nodes send and store, such as ``5c1f09d2e7a4b386 (("0" = 3) AND ("2" <> "2:1"))``.

It begins with the first revision of the table's layout, because IDs are comparable only within one chain of layouts.
``"2"`` is the column with the ID 2, and ``"2:1"`` is its enum label with the ID 1. Renames therefore keep the text.
The column is ``"2n"`` after a change from integer to numeric, because an earlier filter could then match other rows.
"""

from collections.abc import Iterator
from typing import Any

from exdbsql.engine.query.filters.constants import PLACE, constant_sql, refused
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.layouts import Layout, labels_of
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.unparse import unparse
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import parse_type
from exdbsql.schema.values.array import Array


def to_stored(condition: str, table: Table, dictionary: Dictionary) -> str:
    """Return the stored text of a condition that `constants.folded` has returned."""
    layout = dictionary.layouts.of(table)
    ids = {sql: quote_name(one) for one, sql in reversed(list(_meanings(table, layout)))}

    def labels(value: Any, kind: SqlType) -> str:
        if isinstance(value, Array):
            if value.explicit_bounds:
                raise refused("an array of enum values with a lower bound other than 1")
            return f"ARRAY[{', '.join(labels(one, kind) for one in value.elements)}]" if value else "'{}'"
        return "NULL" if value is None else ids.get(sql := constant_sql(value, kind), sql)

    def replace(node: syntax.Node) -> str | None:
        if isinstance(node, syntax.ColumnRef):
            return ids[quote_name(node.parts[0])]
        if isinstance(node, syntax.Cast) and _is_user_defined(node, dictionary):
            kind = parse_type(node.type.text, dictionary.all_types)
            value = kind.parse(node.operand.value) if isinstance(node.operand, syntax.String) else None
            return labels(value, kind.element or kind)
        return None

    return f"{layout.revisions[0]} {unparse(parse_expression(condition), PLACE, replace)}"


def from_stored(text: str, table: Table, dictionary: Dictionary) -> str:
    """Return the condition of a stored text with the present names. Raises an Error if it does not fit the table."""
    layout = dictionary.layouts.of(table)
    revision, _, condition = text.partition(" ")
    if revision != layout.revisions[0]:
        raise _misfit(table)
    meanings = dict(_meanings(table, layout))

    def replace(node: syntax.Node) -> str | None:
        if isinstance(node, syntax.Parameter):
            raise refused("a parameter")
        if isinstance(node, syntax.Cast) and _is_user_defined(node, dictionary):
            raise refused(f"the user-defined type {node.type.text}")
        if not isinstance(node, syntax.ColumnRef):
            return None
        if (found := meanings.get(".".join(node.parts))) is None:
            raise _misfit(table)
        return found

    return unparse(parse_expression(condition), PLACE, replace)


def _misfit(table: Table) -> ProgrammingError:
    """Return the error for a filter that reads what the table does not have."""
    message = f'the row filter was written for another definition of table "{table.name}"'
    return ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN, hint="Repeat the exchange.")


def _is_user_defined(cast: syntax.Cast, dictionary: Dictionary) -> bool:
    *schema, name = cast.type.parts
    return schema != ["pg_catalog"] and name in dictionary.types


def _meanings(table: Table, layout: Layout) -> Iterator[tuple[str, str]]:
    """Yield the ID and the SQL of each column and enum label."""
    for column, stored in zip(table.columns, layout.columns, strict=True):
        yield str(stored.id) + "n" * (stored.scale is not None), quote_name(column.name)
        for label, label_id in zip(labels_of(column), stored.label_ids, strict=True):
            yield f"{stored.id}:{label_id}", constant_sql(label, column.type.element or column.type)
