"""Binds row values: constructors, whole rows, their fields, and casts to composite types.

A row value has a composite type or the type ``record``. The latter lists the fields where they are known, which field selection requires.
"""

from collections.abc import Sequence

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars import whole_rows
from exdbsql.engine.query.functions.conversions import record_call
from exdbsql.engine.query.ir.expressions import Call, Case, Expr, IsNull, null
from exdbsql.engine.query.library.record_values import has_no_nulls, has_only_nulls
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.name_log import referent
from exdbsql.engine.query.semantics.ordering_operators import image_of
from exdbsql.engine.query.semantics.partition_rows import as_parent_row, by_name, have_same_columns
from exdbsql.engine.query.semantics.scope import Source, Visible, field_referents
from exdbsql.engine.query.semantics.single_evaluation import evaluated_once
from exdbsql.schema import sqlstate
from exdbsql.schema.model.objects.row_types import relation_of, row_type
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.catalog_types import NUMBERED_ELEMENT
from exdbsql.schema.types.composite_types import Composite, wrong_field_count
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, TEXT, SqlType, record_of


def of_fields(context: StatementContext, fields: Sequence[Expr], names: Sequence[str] | None = None) -> Expr:
    """A row of bound fields. Their default names are f1, f2 and so on."""
    args = tuple(operators.typed(context, None, field) for field in fields)
    attributes = tuple((f"f{i + 1}" if names is None else names[i], arg.known_type) for i, arg in enumerate(args))
    return record_call(record_of(attributes), args)


def only_if(condition: Expr | None, record: Expr) -> Expr:
    """`record`, or NULL unless the condition holds."""
    return record if condition is None else Case(record.type, True, ((condition, record),), null(record.type))


def constructor(binder: ExpressionBinder, node: syntax.Row) -> Expr:
    """``ROW(...)`` or ``(a, b)``."""
    return of_fields(binder.context, constructor_fields(binder, node))


def constructor_fields(binder: ExpressionBinder, node: syntax.Row, target: SqlType | None = None) -> list[Expr]:
    """The fields of a row constructor, in which ``t.*`` stands for the columns of t.

    Untyped literals and parameters take their types from the composite type `target`.
    """
    fields: list[Expr] = []
    types = dict(enumerate(target.shape.types if isinstance(target, Composite) else ()))
    if isinstance(target, Composite) and binder.context.name_log is not None:
        binder.context.name_log.constructors[node.start] = relation_of(target.name)
    for part in node.fields:
        expanded, kind = star_fields(binder, part), types.get(len(fields))
        if expanded is not None:
            fields += [expr for _, expr in expanded]
        else:
            value = value_for(binder, part, kind)
            if kind is not None:
                value = operators.typed(
                    binder.context, part, as_parent_row(binder.context.dictionary, value, kind), kind
                )
            fields.append(value)
    return fields


def value_for(binder: ExpressionBinder, node: syntax.Expression, target: SqlType | None) -> Expr:
    """An expression that will be converted to `target`. Only a row constructor makes use of that."""
    if isinstance(node, syntax.Row) and isinstance(target, Composite):
        return of_fields(binder.context, constructor_fields(binder, node, target))
    return binder.bind(node)


def whole_row(binder: ExpressionBinder, node: syntax.Node, source: Source) -> Expr:
    """The current row of a relation. It is NULL if an outer join found none."""
    context, fields = binder.context, whole_rows.columns(source)
    if source.table is not None:  # An alias does not change the type.
        record = record_call(row_type(source.table), fields)
    elif source.row_type is not None:
        record = record_call(source.row_type, fields)
    else:
        record = of_fields(context, fields, source.names)
    return only_if(whole_rows.is_present(binder, node, source), record)


def argument(binder: ExpressionBinder, node: syntax.Expression, function: str) -> Expr:
    """An argument of a function. The JSON functions take rows without binding them as values."""
    if "json" in function:
        if (source := whole_rows.source_of(binder, node)) is not None:
            return whole_row(binder, node, source)
        if isinstance(node, syntax.Row) and node.is_explicit and function in ("to_json", "to_jsonb", "row_to_json"):
            return constructor(binder, node)
    return binder.bind(node)


# fields


def field(binder: ExpressionBinder, node: syntax.Field) -> Expr:
    """``(row).name``. ``(row).*`` is the row itself where no list of values is expected."""
    source = whole_rows.source_of(binder, node.operand)
    if source is not None and node.name is not None:
        return binder.scope.resolve(syntax.ColumnRef(node.start, (source.alias, node.name), node.start))
    record = binder.bind(node.operand)
    matches = [expr for name, expr in _fields(binder.context, node, record) if name == node.name]
    if node.name is None:
        return record
    if len(matches) > 1:
        raise binder.context.error(node, f'column reference "{node.name}" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
    if not matches:
        message = f'could not identify column "{node.name}" in record data type'
        if record.known_type.is_composite:
            message = f'column "{node.name}" not found in data type {record.known_type.name}'
        raise binder.context.error(node, message, sqlstate.UNDEFINED_COLUMN)
    if (log := binder.context.name_log) is not None:
        log.columns.update((node.start, one) for one in field_referents(record.known_type) if one.name == node.name)
    return matches[0]


def field_by_call(binder: ExpressionBinder, node: syntax.Call, *, is_built_in: bool) -> Expr | None:
    """``name(row)`` as the field of a row. None for any other call."""
    if len(node.args) != 1 or not isinstance(node.args[0], (syntax.ColumnRef, syntax.Field, syntax.Star)):
        return None
    if is_built_in or node.schema or node.over or node.is_distinct or node.is_variadic or node.order or node.filter:
        return None
    source = whole_rows.source_of(binder, node.args[0])
    kind = binder.bind(node.args[0]).type if source is None else None
    names = source.names if source is not None else dict(kind.attributes or ()) if kind is not None else ()
    return field(binder, syntax.Field(node.start, node.args[0], node.name)) if node.name in names else None


def star_fields(binder: ExpressionBinder, node: syntax.Expression) -> list[tuple[str, Expr]] | None:
    """The names and values of ``t.*`` or ``(row).*``. None for any other expression."""
    if isinstance(node, syntax.Field) and node.name is None:
        source = whole_rows.source_of(binder, node.operand)
        if source is None:
            record = binder.bind(node.operand)
            if record.type is not None and record.type.is_record and record.type.attributes is None:
                raise binder.context.error(node, "the fields of this record are not known", sqlstate.WRONG_OBJECT_TYPE)
            fields = _fields(binder.context, node, record)
            if binder.context.name_log is not None and record.known_type.is_composite:
                binder.context.name_log.stars[node.start] = field_referents(record.known_type)
            return binder.context.starred(fields)
    else:
        source = whole_rows.source_of(binder, node) if isinstance(node, syntax.Star) else None
    if source is None:
        return None
    columns = [Visible(name, source, i) for i, name in enumerate(source.names)]
    if binder.context.name_log is not None:
        binder.context.name_log.stars[node.start] = [referent(binder.scope, column) for column in columns]
    return binder.context.starred([(column.name, column.expr()) for column in columns])


def _fields(context: StatementContext, node: syntax.Node, record: Expr) -> list[tuple[str, Expr]]:
    if record.type is NUMBERED_ELEMENT:
        attributes: Sequence[tuple[str, SqlType]] = (("x", INTEGER), ("n", INTEGER))
    elif record.type is not None and record.type.is_record:
        attributes = record.type.attributes or ()
    else:
        message = f"column notation applied to type {operators.type_name(record.type)}, which is not a composite type"
        raise context.error(node, message, sqlstate.WRONG_OBJECT_TYPE)
    values = "values" if record.known_type.is_record else "elements"
    return [
        (name, Call(kind, True, "field", f"{{0}}.{values}[{i}]", (record,)))
        for i, (name, kind) in enumerate(attributes)
    ]


def compare_images(context: StatementContext, node: syntax.Operator, left: Expr, right: Expr) -> Expr:
    """``left *= right``, ``left *< right`` and the like, for which 1.0 differs from 1.00."""
    if not all(side.type is not None and side.type.is_record for side in (left, right)):
        raise operators.no_operator(context, node, node.op, (left, right))
    operators.check_similar(context, node, left.known_type, right.known_type)
    by_text = node.op in ("*=", "*<>")  # Releases accept fields of similar types, whose images would never be equal.
    sides = (operators.cast(context, node, side, TEXT) if by_text else image_of(side) for side in (left, right))
    return operators.comparison(context, node, operators.COMPARISONS[node.op[1:]], *sides)


def is_null(record: Expr, negated: bool) -> Expr:
    """``record IS NULL`` holds if all fields are NULL, and IS NOT NULL if none is."""
    label, names = "IS NOT NULL" if negated else "IS NULL", (("test", has_no_nulls if negated else has_only_nulls),)
    return Call(BOOLEAN, False, label, "test({0})", (record,), strict=False, names=names)


def cast(binder: ExpressionBinder, node: syntax.Cast, target: SqlType) -> Expr:
    """A cast to a composite type, which converts each field."""
    context = binder.context
    assert isinstance(target, Composite)

    def converted(fields: Sequence[Expr]) -> Expr:
        if len(fields) != len(target.members):
            context.located(wrong_field_count(target, len(fields)), node)
        pairs = zip(fields, target.shape.types, strict=True)
        return record_call(target, [operators.cast(context, node, expr, kind) for expr, kind in pairs])

    def of_record(record: Expr) -> Expr:
        fields = [expr for _, expr in _fields(context, node, record)]
        return only_if(IsNull(BOOLEAN, False, record, True), converted(fields))

    if isinstance(node.operand, syntax.Row):
        return converted(constructor_fields(binder, node.operand, target))
    value = as_parent_row(context.dictionary, binder.bind(node.operand), target)
    if value.type is None or value.type.attributes is None or value.type == target:
        return operators.cast(context, node, value, target)
    if have_same_columns(value.type, target) and value.type.attributes != target.attributes:
        # Only a partition converts. A stored cast keeps its meaning after DETACH PARTITION.
        return by_name(value, target) if context.names.path.is_stored else operators.cast(context, node, value, target)
    return evaluated_once(value, of_record)
