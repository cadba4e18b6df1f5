"""Binds JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE."""

import re
from typing import Any, Final

from exdbsql.engine.query.binder import domain_casts
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars import casts, field_domains
from exdbsql.engine.query.binder.sql_json import formats
from exdbsql.engine.query.functions.conversions import apply_modifiers
from exdbsql.engine.query.functions.output_forms import for_output
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import used_rels
from exdbsql.engine.query.library.json_queries import CONSTANTS, PathQuery, RowPattern, path_variables
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, JSON, JSONB, TEXT, SqlType
from exdbsql.schema.values.json_text import write

_JSONPATH: Final = SqlType("jsonpath")
_RESULTS: Final = {"json_exists": BOOLEAN, "json_value": TEXT, "json_query": JSONB}
_BEHAVIORS: Final = {
    "json_exists": ("false", "true", "unknown", "error"),
    "json_value": ("null", "default", "error"),
    "json_query": ("null", "empty array", "empty object", "default", "error"),
    "json_table": ("empty array", "error"),
}
"""What each function allows for ON EMPTY and ON ERROR. The first is the default."""
_DATETIME_METHOD: Final = re.compile(r"\.(date|time)\w*\(")


def query(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """JSON_EXISTS, JSON_VALUE and JSON_QUERY."""
    if node.name == "json_value" and clauses.encoding is not None:
        message = "cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()"
        raise binder.context.error(node, message, sqlstate.SYNTAX_ERROR)
    call = _CallBuilder(binder, node)
    path, variables = call.path(node.args[1]), call.variables(clauses)
    made, behaviors = call.query(node.name, clauses)
    value = call.finished(made, f"{path}, {variables}, {behaviors}", made.type)
    _, domain = formats.result_type(binder, clauses, made.type)
    return value if domain is None else domain_casts.checked(binder.context.dictionary, domain, value)


def table(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """JSON_TABLE, as a set-returning function."""
    if binder.clause != "functions in FROM" or not clauses.columns:
        raise binder.context.error(node, "JSON_TABLE must stand in FROM and have COLUMNS", sqlstate.SYNTAX_ERROR)
    if not isinstance(path := node.args[1], syntax.String):
        raise binder.context.unsupported(path, "a path of JSON_TABLE that is no string constant")
    call = _TableBuilder(binder, node)
    pattern = call.pattern(path, clauses, call.behavior_kind(node.name, clauses.on_error) == "error")
    made = call.finished(pattern, f"{call.variables(clauses)}, [{', '.join(call.behaviors)}]", JSONB)
    return binder.set_value(node, made, tuple(call.columns))


class _CallBuilder:
    """Collects the arguments of one call. The methods return the parts of its template."""

    def __init__(self, binder: ExpressionBinder, node: syntax.Call) -> None:
        self._binder, self._context, self._node = binder, binder.context, node
        self._args = [formats.document(binder, node.args[0], JSONB)]
        self._names: list[tuple[str, Any]] = []
        self._is_stable = self._uses_session = False

    def finished(self, function: PathQuery | RowPattern, arguments: str, result: SqlType) -> Call:
        """The call of `function` with the document and `arguments`."""
        template = f"{self._name(function)}({{0}}, {arguments}{', txn' * self._uses_session})"
        volatility = "stable" if self._is_stable or self._uses_session else "immutable"
        args, names = tuple(self._args), tuple(self._names)
        return Call(result, True, self._node.name, template, args, strict=False, names=names, volatility=volatility)

    def _slot(self, value: Expr) -> str:
        self._args.append(value)
        return f"{{{len(self._args) - 1}}}"

    def _name(self, value: object) -> str:
        self._names.append((f"sql_json_{len(self._names)}", value))
        return self._names[-1][0]

    def path(self, node: syntax.Expression) -> str:
        """A path that is computed, or that has dates, may depend on the session's time zone."""
        if isinstance(node, syntax.Cast) and casts.base_type(self._context, node.type) == _JSONPATH:
            node = node.operand
        if isinstance(node, syntax.String):
            return self._name(self._constant_path(node))
        value, self._is_stable = self._binder.typed(node, _JSONPATH), True
        if value.type != _JSONPATH and not value.known_type.is_text:
            message = f"JSON path expression must be of type jsonpath, not of type {value.type}"
            raise self._context.error(node, message, sqlstate.DATATYPE_MISMATCH)
        return self._slot(operators.cast(self._context, node, value, TEXT))

    def _constant_path(self, node: syntax.String) -> str:
        try:
            path = str(_JSONPATH.parse(self._context.literal_value(node)))
        except DatabaseError as error:
            self._context.located(error, node)
        self._is_stable |= bool(_DATETIME_METHOD.search(path))
        return path

    def variables(self, clauses: syntax.JsonClauses) -> str:
        """PASSING."""
        values = "".join(f", {self._slot(self._variable(one.value))}" for one in clauses.passing)
        return f"{self._name(path_variables)}({self._name(tuple(one.name for one in clauses.passing))}{values})"

    def _variable(self, node: syntax.Expression) -> Expr:
        value = self._binder.typed(node)
        self._is_stable |= any("time zone" in t.name or t.is_temporal for t in value.known_type.scalar_types)
        return operators.cast(self._context, node, value, JSONB) if value.type == JSON else for_output(value)

    def query(self, function: str, clauses: syntax.JsonClauses, column: str = "") -> tuple[PathQuery, str]:
        """The query, and the template of its two behaviors."""
        target, domain = formats.result_type(self._binder, clauses, _RESULTS[function])
        if target.names_objects:
            raise self._context.unsupported(clauses, f"returning {target} from an SQL/JSON function")
        check, uses_session = field_domains.value_test(self._context.dictionary, target, domain)
        self._uses_session |= uses_session
        self._is_stable |= any("with time zone" in str(t.subtype or t) for t in target.scalar_types)
        wrapper, omits_quotes = clauses.wrapper or "without", clauses.quotes == "omit"
        made = PathQuery(function, target, wrapper, omits_quotes, column, domain.name if domain else None, check)
        return made, f"({self._behavior(made, clauses.on_empty)}, {self._behavior(made, clauses.on_error)})"

    def behavior_kind(self, function: str, node: syntax.JsonBehavior | None) -> str:
        """The keyword of ON EMPTY or ON ERROR."""
        allowed = _BEHAVIORS[function]
        if node is not None and node.kind not in allowed:
            hint = f"{function.upper()} allows {', '.join(allowed).upper()}"
            raise self._context.error(node, "invalid ON EMPTY or ON ERROR behavior", sqlstate.SYNTAX_ERROR, hint)
        return allowed[0] if node is None else node.kind

    def _behavior(self, made: PathQuery, node: syntax.JsonBehavior | None) -> str:
        kind = self.behavior_kind(made.function, node)
        if node is not None and node.value is not None:
            return f"lambda: ({self._slot(self._default(node.value, made.type))})"
        if kind in CONSTANTS:
            return f"lambda: {self._name(made)}.constant({kind!r})"
        return "None" if kind == "error" else "lambda: None"

    def _default(self, node: syntax.Expression, target: SqlType) -> Expr:
        context, value = self._context, self._binder.bind(node)
        if used_rels(value) or any(isinstance(part, syntax.Query) for part in walk(node)):
            message = "DEFAULT expression must not contain column references, aggregates or subqueries"
            raise context.error(node, message, sqlstate.DATATYPE_MISMATCH)
        return apply_modifiers(operators.cast(context, node, value, target.unconstrained), target, explicit=False)


class _TableBuilder(_CallBuilder):
    def __init__(self, binder: ExpressionBinder, node: syntax.Call) -> None:
        super().__init__(binder, node)
        self.columns: list[tuple[str, SqlType]] = []
        self.behaviors: list[str] = []
        self._taken: set[str] = set()

    def pattern(self, path: syntax.String, clauses: syntax.JsonClauses, raises: bool) -> RowPattern:
        """A path with its COLUMNS. Nested columns come last, wherever they are written."""
        self._take_name(clauses, clauses.path_name)
        if sum(one.kind == "ordinality" for one in clauses.columns) > 1:
            raise self._context.error(clauses, "only one FOR ORDINALITY column is allowed", sqlstate.SYNTAX_ERROR)
        first = len(self.columns)
        own = tuple(self._column(one) for one in clauses.columns if one.kind != "nested")
        nested = (self.pattern(c.path, c.clauses, raises) for c in clauses.columns if c.kind == "nested" and c.path)
        return RowPattern(self._constant_path(path), first, own, tuple(nested), raises)

    def _take_name(self, node: syntax.Node, name: str | None) -> None:
        if name in self._taken:
            message = f"duplicate JSON_TABLE column or path name: {name}"
            raise self._context.error(node, message, sqlstate.DUPLICATE_ALIAS)
        if name is not None:
            self._taken.add(name)

    def _column(self, node: syntax.JsonColumn) -> tuple[PathQuery | None, str]:
        self._take_name(node, node.name)
        clauses, made, behaviors = node.clauses, None, "None"
        target, _ = formats.result_type(self._binder, clauses, INTEGER)
        if node.kind != "ordinality":
            is_formatted = clauses.encoding is not None or clauses.wrapper or clauses.quotes
            is_document = is_formatted or target.is_json or target.is_array or target.is_composite
            function = "json_exists" if node.kind == "exists" else "json_query" if is_document else "json_value"
            made, behaviors = self.query(function, clauses, node.name)
        self.columns.append((node.name, target))
        self.behaviors.append(behaviors)
        return made, self._constant_path(node.path) if node.path else f"$.{write(node.name)}"
