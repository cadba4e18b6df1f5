"""Derives the collation of a bound expression from its columns and COLLATE clauses."""

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.catalog.directory import Trait, directory_of
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Accumulator, Call, Column, Expr, Fold, RowSubquery, ScalarSubquery
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.collations import (
    C_COLLATIONS,
    built_in_collation,
    is_icu,
    is_nondeterministic,
    missing_collation,
)
from exdbsql.schema.types.composite_types import Attribute, Composite
from exdbsql.schema.types.domain_types import variable_collation
from exdbsql.schema.versioning.overrides import overridable

COLLATE: Final = "COLLATE"
"""The name of the `Call` that marks a COLLATE clause until collations are applied."""
DOMAIN_VALUE: Final = (("domain_value", True),)
"""The `names` of VALUE in a domain's check. It has the default collation, even if the domain has another."""
_STRENGTHS: Final = {"implicit": 0, "variable": 1, "collation": 2}
_COLLATION_MISMATCH: Final = "42P21"
_INDETERMINATE_COLLATION: Final = "42P22"


class Derivation(NamedTuple):
    """No name means the default collation. Several names are an error only where a collation is needed.

    A value `is_from_name` if it derives from the type ``name``. That has the locale C, and conflicts with no collation.
    """

    names: frozenset[str] = frozenset()
    strength: int = 0
    is_from_name: bool = False


def stored_collation(names: Names, parts: tuple[str, ...]) -> str:
    """The name of a built-in collation, or the stored name of a user-defined one (42704)."""
    if (built_in := built_in_collation(parts)) is not None:
        return built_in
    if (stored := names.entry("collations", parts)) not in names.dictionary.collations:
        raise missing_collation(".".join(parts))
    return stored


def with_implicit_collation(arg: Expr, name: str) -> Expr:
    """A value that has a collation as a column would."""
    return Call(arg.type, arg.nullable, COLLATE, "{0}", (arg,), names=(("implicit", name),))


def with_variable_collation(context: StatementContext, arg: Expr, name: str) -> Expr:
    """The value of a variable. In stored values, its built-in collation overrides that of a domain."""
    kind = "variable" if context.computes_stored_values and name not in context.dictionary.collations else "implicit"
    return Call(arg.type, arg.nullable, COLLATE, "{0}", (arg,), names=((kind, name),))


def with_merged_collation(arg: Expr, args: Iterable[Expr]) -> Expr:
    """An argument that has the collation of a call with `args`."""
    return Call(arg.type, arg.nullable, COLLATE, "{0}", (arg, *args), strict=False)


def domain_collation(call: Expr) -> str | None:
    """The collation of the domain that a routine returns."""
    return variable_collation(call.routine.result_type, None) if isinstance(call, Call) and call.routine else None


@overridable
def with_collation(context: StatementContext, arg: Expr, name: str) -> Expr:
    """Bind ``arg COLLATE name``."""
    return Call(arg.type, arg.nullable, COLLATE, "{0}", (arg,), names=(("collation", name),))


def uses_collations(dictionary: Dictionary) -> bool:
    """Whether any definition is a collation or names one."""
    return bool(dictionary.collations or directory_of(dictionary).get(Trait.COLLATED))


def c_collations(dictionary: Dictionary) -> frozenset[str]:
    """The names of the collations that know only the letters and classes of ASCII."""
    return frozenset(
        [*C_COLLATIONS, *(name for name, one in dictionary.collations.items() if one.ctype in C_COLLATIONS)]
    )


def is_collatable(expr: Expr) -> bool:
    """Whether the expression is a text or an array of texts."""
    return expr.type is not None and (expr.type.element or expr.type).is_text


def is_name(node: object) -> bool:
    """Whether a node is an expression of the type ``name``, or an array of that."""
    return isinstance(node, Expr) and node.type is not None and (node.type.element or node.type).name == "name"


def row_members(call: Expr) -> tuple[Attribute, ...]:
    """The fields of a function in FROM that returns a composite type, or has an output of a collated domain."""
    match call:
        case Call(routine=None, args=(Call(routine=RoutineCall() as called),)) if len(called.routine.outputs) > 1:
            pairs = zip(called.routine.arguments, called.argument_types, strict=True)
            outputs = tuple(
                Attribute(one.name, kind, collation=variable_collation(kind, None))
                for one, kind in pairs
                if one in called.routine.outputs
            )
            if "record_fields" in dict(call.names) and any(one.collation for one in outputs):
                return outputs
    return call.type.members if isinstance(call.type, Composite) else ()


def _merged(parts: Iterable[Derivation]) -> Derivation:
    found = list(parts)
    strength = max((part.strength for part in found), default=0)
    names = frozenset(name for part in found if part.strength == strength for name in part.names)
    if strength == _STRENGTHS["collation"] and len(names) > 1:
        first, second, *_ = sorted(names)
        message = f'collation mismatch between explicit collations "{first}" and "{second}"'
        raise ProgrammingError(message, sqlstate=_COLLATION_MISMATCH)
    return Derivation(names, strength, any(part.is_from_name for part in found))


class Collations:
    """The collations within one statement, whose relation numbers are unique.

    Attributes:
        passes_icu: false in the expressions of tables and indexes, whose results must not depend on a node's ICU.
        has_c_locale: see `StatementContext.has_c_locale`.
    """

    def __init__(
        self, dictionary: Dictionary, nodes: list[Any], tables: Mapping[int, Table], ctes: Mapping[int, p.Plan]
    ) -> None:
        self._tables, self._nodes = tables, nodes
        self.passes_icu, self.has_c_locale = True, False
        self._rules = {name: one.rule for name, one in dictionary.collations.items()}
        self._in_c_locale, self._defined = c_collations(dictionary), dictionary.collations
        self.has_key_rules = any(map(is_nondeterministic, self._rules.values()))
        self.relations = {node.rel: node for node in nodes if isinstance(node, p.RELATIONS)}
        self._ctes = dict(ctes)
        self._folds: dict[int, tuple[Expr, ...]] = {}
        self._known: dict[int, Derivation] = {}
        for node in nodes:
            if isinstance(node, p.With):
                self._ctes.update((number, plan) for number, _, plan in node.ctes)
            elif isinstance(node, p.Recursive):
                self._ctes[node.cte] = node
            elif isinstance(node, Fold):
                for before, step in zip((node.first, *node.steps), node.steps, strict=False):
                    self._folds.update((id(e), (before,)) for e in p.walk(step) if isinstance(e, Accumulator))

    def _rule(self, name: str) -> str | None:
        return name if is_icu(name) else self._rules.get(name)

    def _common(self, operands: Iterable[Expr | Derivation]) -> Derivation:
        return _merged(one if isinstance(one, Derivation) else self._of(one) for one in operands)

    def _names(self, operands: Iterable[Expr | Derivation]) -> frozenset[str]:
        return self._common(operands).names

    def of_result(self, plan: p.Plan) -> dict[int, str]:
        """See `StatementContext.result_collations`."""
        found = (self.passed_on(self.output(plan, at)) for at in range(len(p.output_columns(plan))))
        return {at: name for at, name in enumerate(found) if name}

    def is_c_locale(self, *operands: Expr | Derivation) -> bool:
        """Whether the collation of some operands knows only the letters and classes of ASCII."""
        found = self._common(operands)
        if names := found.names - {"default"}:
            return names <= self._in_c_locale
        return self.has_c_locale or (found.is_from_name and not found.names)

    def has_icu_provider(self, *operands: Expr | Derivation) -> bool:
        """Whether the collation of some operands has the words and classes of ICU."""
        names = self._names(operands)
        return any(self._defined[name].provider == "icu" if name in self._defined else is_icu(name) for name in names)

    def portable(self, *operands: Expr | Derivation) -> str | None:
        """Like `passed_on`, without the built-in ICU collations."""
        names = self._names(operands) - {"default"}
        return next((name for name in names if len(names) == 1 and not is_icu(name)), None)

    def passed_on(self, *operands: Expr | Derivation) -> str | None:
        """The collation that some operands give to a result or a routine, if it is one and not the default."""
        names = self._names(operands) - {"default"}
        return min(names) if len(names) == 1 and self.passes_icu else self.portable(*operands)

    def key_rule(self, *operands: Expr | Derivation) -> str | None:
        """Like `order_rule`, for a test of equality. Only a nondeterministic collation matters to it."""
        rules = map(self._rule, self._names(operands))
        return self.order_rule(*operands) if any(map(is_nondeterministic, rules)) else None

    @cached_property
    def has_keyed_rows(self) -> bool:
        """Whether the statement makes a row value with a field of a nondeterministic collation."""
        rows = (node for node in self._nodes if type(node) is Call and node.name == "record")
        return any(self.key_rule(field) for row in rows for field in row.args)

    def order_rule(self, *operands: Expr | Derivation) -> str | None:
        """Return the rule for an operation on these operands, or None for code point order."""
        names = self._names(operands)
        if not any(map(self._rule, names)):
            return None
        if len(names) > 1:
            message = "could not determine which collation to use for string comparison"
            raise ProgrammingError(message, sqlstate=_INDETERMINATE_COLLATION, hint="Add a COLLATE clause.")
        return self._rule(min(names))

    @recursive
    def output(self, plan: Any, index: int) -> Derivation:
        """The collation of a query's output column. It is implicit outside the query."""
        found = self._output(plan, index)
        return Derivation(found.names - {"default"}, is_from_name=found.is_from_name and not found.names)

    @recursive
    def _output(self, plan: Any, index: int) -> Derivation:
        match plan:
            case p.Project():
                return self._of(plan.exprs[index])
            case p.Values():
                return self._of(tuple(row[index] for row in plan.rows))
            case p.SetOperation():
                return _merged([self._output(plan.left, index), self._output(plan.right, index)])
            case p.Recursive(base=child) | p.With(body=child):
                return self._output(child, index)
        return self._output(plan.child, index)

    @recursive
    def _of(self, value: Any) -> Derivation:
        if isinstance(value, tuple):
            return _merged([self._of(item) for item in value])
        if not isinstance(value, Expr) or not is_collatable(value):
            return Derivation()
        if id(value) not in self._known:
            found = self._derive(value)
            self._known[id(value)] = found._replace(is_from_name=True) if is_name(value) else found
        return self._known[id(value)]

    def _derive(self, expr: Expr) -> Derivation:
        match expr:
            case Call() if expr.name == COLLATE and expr.names:
                return Derivation(frozenset([expr.names[0][1]]), _STRENGTHS[expr.names[0][0]])
            case Call() if expr.names == DOMAIN_VALUE:  # Stored rows must remain valid.
                return Derivation() if self.passes_icu or self.is_c_locale(*expr.args) else self._of(expr.args)
            case Call() if name := domain_collation(expr):
                return self._of_call(expr, name)
            case Call(name="field", args=(Expr(type=Composite(members=members)),)):
                name = members[int(expr.template.rpartition("[")[2][:-1])].collation
                return Derivation(frozenset([name] if name else ()))
            case Column():
                return self._column(expr.rel, expr.index)
            case Accumulator():
                return self._of(self._folds.get(id(expr)))
            case Fold():
                return self._of(expr.steps[-1:])
            case ScalarSubquery() | RowSubquery():
                return _merged(self.output(expr.plan, i) for i in range(len(p.output_columns(expr.plan))))
        return self._of(tuple(getattr(expr, name) for name in p.CHILD_FIELDS[type(expr)]))

    def _of_call(self, call: Expr, default: str | None) -> Derivation:
        found = self._of(getattr(call, "args", ()))
        return found if found.names or default is None else Derivation(frozenset([default]))

    def _column(self, rel: int, index: int) -> Derivation:
        if rel in self._tables:
            columns = self._tables[rel].columns[index : index + 1]  # The hidden key follows the columns.
            return Derivation(frozenset(column.collation for column in columns if column.collation))
        match node := self.relations.get(rel):
            case p.Derived():
                return self.output(node.plan, index)
            case p.CteScan():
                return self.output(self._ctes[node.cte], index)
            case p.Aggregate() | p.GroupingSets():
                return self._of((*node.keys, *(call.args for call in node.calls))[index])
            case p.Window():
                return self._of((node.calls[index].aggregate or node.calls[index]).args)
            case p.ProjectSet():
                return self._of(node.calls[index])
            case p.FunctionScan():
                calls = [call for call, width in zip(node.calls, node.widths, strict=True) for _ in range(width)]
                if members := row_members(calls[index]):
                    name = members[index - calls.index(calls[index])].collation
                    return Derivation(frozenset([name] if name else ()))
                return Derivation(self._of_call(calls[index], domain_collation(calls[index])).names)
        return Derivation()
