"""Binds the values of regconfig and regdictionary that name user-defined objects.

Such a value is only an OID. It becomes a definition where it enters a function: a constant when it is bound, and any
other value when it runs. A table or an index depends on its constants, so its expressions can use no other value.
"""

from exdbsql.engine.query.ir.expressions import Column, Const, Expr, python_call
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.model.objects.text_search import from_folder
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.types.sql_types import SqlType


def with_definition(context: StatementContext, arg: Expr, kind: SqlType) -> Expr:
    """The argument of a built-in function."""
    if isinstance(arg, Const):
        return Const(kind, arg.nullable, arg.value and from_folder("defined")(arg.value, context.dictionary))
    if context.computes_stored_values or (isinstance(arg, Column) and _has_index(context, kind)):
        return arg
    return python_call(from_folder("defined"), kind, arg.nullable, "cast", arg)


def _has_index(context: StatementContext, kind: SqlType) -> bool:
    """Whether an index computes its keys from a column of a type. A query's call must then be bound in the same way."""
    return any(
        table.column(name).type == kind
        for table in context.tables.values()
        for index in context.dictionary.indexes_of(table.name)
        for text, _ in index_expressions(index)
        for name in referenced_columns(text)
        if name in table.column_names
    )
