"""Makes the literals in stored expressions and queries follow a renamed enum label.

Only the binder knows the type of a string literal. A literal is a value of the enum type if the new label in its
place is invalid input while the type lacks that label, and valid once it has both. The elements of ``ARRAY[...]::t[]`` are
values of the type too, although they are cast only when the expression runs.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from exdbsql.schema.changes.routine_uses import entries_with
from exdbsql.schema.changes.table_changes import views_reading
from exdbsql.schema.changes.view_dependencies import resolver
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.identifiers import quote_text
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.model.ddl_statements import RenameLabel
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import with_entries
from exdbsql.schema.model.queries import parse_stored_query
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.stored_texts import CODE_PARTS, StoredText, with_texts
from exdbsql.schema.model.table import Column, IndexDef, Table, View
from exdbsql.schema.sqlstate import INVALID_TEXT_REPRESENTATION
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.sql_types import TEXT, array_of
from exdbsql.schema.values.array import Array
from exdbsql.schema.versioning.overrides import bind_stored

_Bind = Callable[[str, Dictionary], object]


class LabelLiterals:
    """Rewrites the definitions of `before`. In `with_both`, the enum type also has the new label."""

    def __init__(self, before: Dictionary, with_both: Dictionary, type_name: str, action: RenameLabel) -> None:
        self._before, self._with_both, self._type_name, self._action = before, with_both, type_name, action

    def rewritten(self) -> Dictionary:
        """`before` with rewritten tables, indexes, views, routines and triggers."""
        before, type_name = self._before, self._type_name
        types = [("type", name) for name in (type_name, *before.structure.keys(("type", type_name), "types"))]
        users = {key for part, key in before.dependents(*types) if part in ("tables", "views", "indexes")}
        tables = {name for name in users if name in before.tables}
        indexes = {name for name in users if name in before.indexes}
        indexes.update(index.name for name in tables for index in before.indexes_of(name))
        views = {name for name in users | views_reading(before, users) if name in before.views}
        terms = [*types, *(("columns", name) for name in (*tables, *views))]
        code = {
            (part, key): with_texts(part, value, self._code)
            for part, key, value in entries_with(before, *terms)
            if part in (*CODE_PARTS, "types")
        }
        return replace(before, **with_entries(before, code)).changed(
            tables=before.tables.updated((name, self._table(before.tables[name])) for name in sorted(tables)),
            indexes=before.indexes.updated((name, self._index(before.indexes[name])) for name in sorted(indexes)),
            views=before.views.updated((name, self._view(before.views[name])) for name in sorted(views)),
        )

    def _table(self, table: Table) -> Table:
        def column(one: Column) -> Column:
            text = partial(self._expression, table=table.name, column=one.name)
            return replace(
                one, default=one.default and text(one.default), generated=one.generated and text(one.generated)
            )

        checks = tuple(replace(one, expression=self._expression(one.expression, table.name)) for one in table.checks)
        key = table.partition_key and table.partition_key.rewritten(partial(self._expression, table=table.name))
        return replace(table, columns=tuple(map(column, table.columns)), checks=checks, partition_key=key)

    def _index(self, index: IndexDef) -> IndexDef:
        text = partial(self._expression, table=index.table)
        parts = tuple(replace(part, expression=part.expression and text(part.expression)) for part in index.columns)
        return replace(index, columns=parts, where=index.where and text(index.where))

    def _view(self, view: View) -> View:
        defaults = ((column, self._code(StoredText(text, "default", view, column))) for column, text in view.defaults)
        view = replace(view, defaults=tuple(defaults))
        return replace(view, query=self._text(view.query, parse_stored_query(view.query), resolver().resolved_query))

    def _code(self, stored: StoredText) -> str:
        def bind(text: str, dictionary: Dictionary) -> None:
            owner = dictionary.types[stored.owner.name] if stored.place.startswith("domain") else stored.owner
            resolver().called_routines(stored._replace(text=text, owner=owner), dictionary)

        return self._text(stored.text, None, bind)

    def _expression(self, expression: str, table: str, column: str | None = None) -> str:
        def bind(text: str, dictionary: Dictionary) -> None:
            resolver().bind_expression(text, dictionary, dictionary.table(table), column)

        return self._text(expression, bind_stored(parse_expression, expression), bind)

    def _text(self, text: str, tree: nodes.Node | None, bind: _Bind) -> str:
        casts = (
            cast for cast in (find_all(tree, nodes.Cast) if tree else ()) if cast.type.parts[-1] == self._type_name
        )
        elements = {element.start for cast in casts for element in _string_elements(cast.operand)}
        edits: dict[tuple[int, int], str] = {}
        for token in tokenize(text):
            for value in self._renamed(token.value) if token.kind is TokenKind.STRING else ():
                edit = {(token.start, token.end): quote_text(value)}
                if token.start in elements or self._is_label(bind, replaced(text, edit)):
                    edits |= edit
        return replaced(text, edits)

    def _is_label(self, bind: _Bind, trial: str) -> bool:
        return _has_invalid_literal(bind, trial, self._before) and not _has_invalid_literal(
            bind, trial, self._with_both
        )

    def _renamed(self, value: str) -> Iterator[str]:
        """What a string becomes if it is a label, and if it is an array of labels."""
        if value == self._action.label:
            yield self._action.new_label
        try:
            array = array_of(TEXT).parse(value)
        except Error:
            return
        if (renamed := self._in_array(array)) != array:
            yield array_of(TEXT).format(renamed)

    def _in_array(self, value: Any) -> Any:
        if isinstance(value, Array):
            return Array(map(self._in_array, value))
        return self._action.new_label if value == self._action.label else value


def _string_elements(array: nodes.Expression) -> Iterator[nodes.String]:
    for element in array.elements if isinstance(array, nodes.Array) else ():
        if isinstance(element, nodes.String):
            yield element
        else:
            yield from _string_elements(element)


def _has_invalid_literal(bind: _Bind, text: str, dictionary: Dictionary) -> bool:
    """Other errors do not count: a select item differs from its GROUP BY item while only one of them is changed."""
    try:
        bind(text, dictionary)
    except Error as error:
        return error.sqlstate == INVALID_TEXT_REPRESENTATION
    return False
