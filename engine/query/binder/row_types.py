"""Resolves the types that only the binder can complete: the row types of views, and the types of routines."""

from exdbsql.engine.query.ir.plan import Plan, output_columns
from exdbsql.engine.query.semantics.collation_keys import result_collations
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.row_types import relation_of, row_type_name
from exdbsql.schema.model.objects.table import View
from exdbsql.schema.types.composite_types import Attribute, Composite, composite_type
from exdbsql.schema.types.pseudo_types import parse_routine_type
from exdbsql.schema.types.sql_types import TEXT, SqlType, array_of


def routine_type(dictionary: Dictionary, text: str) -> SqlType:
    """The type for the canonical text in a routine's definition. A domain is not replaced by its base type."""
    return completed(dictionary, parse_routine_type(text, Names(dictionary, STORED_PATH).types))


def completed(dictionary: Dictionary, t: SqlType) -> SqlType:
    """A parsed type, with its fields if it is the row type of a view or an array of that."""
    element = t.element or t
    if not isinstance(element, Composite) or element.source != "view":
        return t
    made = dictionary.binder.view_row_type(dictionary, dictionary.views[relation_of(element.name)])
    return array_of(made) if t.is_array else made


def type_of_view(dictionary: Dictionary, view: View, query: Plan, width: int | None = None) -> Composite:
    """The type of a view's rows. Its bound query may have hidden columns after the first `width`."""
    columns, collations = output_columns(query)[:width], result_collations(dictionary, query)
    names = [*view.columns, *(column.name for column in columns[len(view.columns) :])]
    members = (Attribute(names[at], one.type or TEXT, one.domain, collations.get(at)) for at, one in enumerate(columns))
    return composite_type(row_type_name(view.name), members, "view")
