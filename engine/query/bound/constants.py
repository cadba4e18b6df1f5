"""Prints the constants of a definition whose values have labels, fields, or the names of routines and schemas."""

from contextlib import suppress
from functools import partial
from typing import Any

from exdbsql.engine.query.bound.binding import column_names, row_type_of
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.schema.bound.refs import database_of
from exdbsql.schema.ddl.routine_constants import signature_constant
from exdbsql.schema.errors import DataError
from exdbsql.schema.lexer.identifiers import quote_name, quote_text, split_identifiers
from exdbsql.schema.lexer.stored_names import bare_name, stored_schema
from exdbsql.schema.lexer.tokens import scan, top_level
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.text.references import Edits, string_elements
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.nested_types import user_types, with_element
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.session_zone import in_utc


def constant_edits(bound: BoundDefinition, changes: Changes, after: Dictionary) -> Edits:
    """The edits that give the constants their values under the changes."""
    edits, database = _added_fields(bound, changes, after), database_of(bound.stored)
    for node in bound.all(syntax.String):
        kind, text = bound.log.constants.get(node.start), node.value
        if kind is not None and any(relation_of(one.name) in changes.reshaped for one in user_types(kind)):
            with suppress(DataError):  # The elements of ARRAY[...] are read only when it is evaluated.
                text = in_utc(_followed, text, kind, changes, after)
        if text != node.value:
            edits[node.start, bound.token(node.start).end] = quote_text(text)
    for node in (
        one
        for cast in bound.all(syntax.Cast)
        if cast.type.parts[-1] == "regnamespace"
        for one in string_elements(cast.operand)
    ):
        if new := changes.renamed.get(Ref("schema", stored_schema(database, ".".join(split_identifiers(node.value))))):
            edits[node.start, bound.token(node.start).end] = quote_text(quote_name(bare_name(new)))
    return edits | routine_name_edits(bound, changes, after)


def routine_name_edits(bound: BoundDefinition, changes: Changes, after: Dictionary) -> Edits:
    """A regproc constant needs a signature once its name has several routines."""
    edits, names = {}, Names(after, SearchPath(database_of(bound.stored), ()))
    prefixed = {one.operand.start: one.start for one in bound.all(syntax.Cast) if one.is_literal}
    for one, old in bound.named_routines.items():
        new = changes.routine(old)
        is_unclear = old.signature != new.signature if one.suffix else len(after.routines.get(new.name, ())) > 1
        if is_unclear:
            text = f"{signature_constant(new, names)}::regprocedure"
            text += "::regproc" * (one.start in prefixed and not one.suffix)
            edits[prefixed.get(one.start, one.start), one.end] = text
        elif new.name != old.name:
            edits[one.start, one.end] = one.spelled(names.qualified(new.name))
    return edits


def _followed(text: str, kind: SqlType, changes: Changes, after: Dictionary) -> str:
    def converted(value: Any, old: SqlType, new: SqlType) -> Any:
        if value is None:
            return None
        if old.element is not None and new.element is not None:
            return map_array(value, partial(converted, old=old.element, new=new.element))
        if isinstance(old, Composite) and isinstance(new, Composite):
            owner, types = relation_of(old.name), dict(new.shape.attributes)
            values = dict.fromkeys(types)
            for (name, part), one in zip(old.shape.attributes, value, strict=True):
                if Ref("column", owner, name) not in changes.dropped:
                    name = changes.column(owner, name)
                    values[name] = converted(one, part, types[name])
            return new.shape(*values.values())
        spelled = old.format(value)
        return new.parse(changes.renamed.get(Ref("label", old.name, spelled), spelled))

    target = with_element(kind, lambda one: row_type_of(changes.name(relation_of(one.name)), after))
    new = target.format(converted(kind.parse(text), kind, target))
    return text if new == kind.format(kind.parse(text)) else new


def _added_fields(bound: BoundDefinition, changes: Changes, after: Dictionary) -> Edits:
    """A ROW gets a NULL for each new field of the type to which it is converted."""
    edits = {}
    for row in bound.all(syntax.Row):
        name = bound.log.constructors.get(row.start, "")
        if name in changes.reshaped and bound.row_stars.keys().isdisjoint(row.fields):
            added = len(column_names(changes.name(name), after)) - len(column_names(name, bound.dictionary))
            end = next(one.start for one in top_level(scan(bound.text, row.start)) if one.is_symbol(")"))
            edits[end, end] = ", NULL" * added
    return edits
