"""Binds the references to a routine's variables and to a trigger's transition tables."""

from collections.abc import Callable

from exdbsql.engine.query.ir.expressions import Call, Expr, Param
from exdbsql.engine.query.ir.plan import FunctionScan, OutputColumn, Plan
from exdbsql.engine.query.semantics.collation_derivation import (
    with_variable_collation,
)
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, field_referents
from exdbsql.engine.txn.routine_host import Variable
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.composite_types import Composite

_NO_COLUMN = (sqlstate.UNDEFINED_COLUMN, sqlstate.UNDEFINED_TABLE, sqlstate.FEATURE_NOT_SUPPORTED)


def column_or_variable(scope: Scope, node: syntax.ColumnRef | syntax.Star, bind_column: Callable[[], Expr]) -> Expr:
    """Resolve a name in a routine. The routine's `on_conflict` decides if it is both a column and a variable."""
    context = scope.context
    assert context.variables is not None
    found = context.variables.named(node.parts) if node.parts else None
    if found is None or len(node.parts) - found[1] > (found[0].type.is_record and isinstance(node, syntax.ColumnRef)):
        return bind_column()
    variable, count = found
    fields = [name for name, _ in variable.type.attributes or ()]
    exists = count == len(node.parts) or node.parts[-1] in fields
    on_conflict = context.variables.variables.on_conflict
    if isinstance(node, syntax.Star) and variable.type.is_record and scope.source(node.parts[-1]) is None:
        return context.variable(variable)
    if on_conflict != "use_variable" or not exists:
        try:
            column = bind_column()
        except ProgrammingError as error:
            if error.sqlstate not in _NO_COLUMN:
                raise
        else:
            if exists and on_conflict == "error":
                raise context.ambiguous_variable(node)
            return column
    present = dict(reversed(context.variable_fields(variable))) if exists and count < len(node.parts) else {}
    if count < len(node.parts) and node.parts[-1] not in present:
        message = f'record "{node.parts[count - 1]}" has no field "{node.parts[-1]}"'
        raise context.error(node, message, sqlstate.UNDEFINED_COLUMN)
    if context.name_log is not None:
        context.name_log.arguments[node.start] = variable.key
        if count < len(node.parts):
            context.name_log.columns[node.start] = field_referents(variable.type)[fields.index(node.parts[-1])]
    if count == len(node.parts):
        return _whole(context, node, variable)
    if isinstance(variable.type, Composite):
        context.declared[node] = variable.type.members[fields.index(node.parts[-1])].declared
    return present[node.parts[-1]]


def numbered(context: StatementContext, node: syntax.Parameter) -> Expr:
    """``$1`` in a routine."""
    assert context.variables is not None
    variable = context.variables.numbered(node.number + 1)
    if variable is None:
        raise context.error(node, f"there is no parameter ${node.number + 1}", "42P02")
    return _whole(context, node, variable)


def _whole(context: StatementContext, node: syntax.Node, variable: Variable) -> Expr:
    value, context.declared[node] = context.variable(variable), variable.domain or variable.type
    return value if variable.collation is None else with_variable_collation(context, value, variable.collation)


def transition_table(scope: Scope, node: syntax.TableRef, alias: str, rel: int) -> Plan | None:
    """Add a transition table to the scope. Return None for other names."""
    tables = scope.context.transition_tables
    if len(node.parts) > 1 or node.parts[0] not in tables:
        return None
    row_type = tables[node.parts[0]]
    assert isinstance(row_type, Composite)
    columns = [OutputColumn(one.name, one.type, True, domain=one.domain) for one in row_type.members]
    scope.add_item(node, alias, rel, columns)
    rows = Param(row_type, False, list(tables).index(node.parts[0]))
    return FunctionScan(rel, (Call(row_type, False, node.parts[0], "{0}", (rows,)),), (len(columns),), alias, False)
