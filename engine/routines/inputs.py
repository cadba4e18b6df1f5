"""Gives embedded SQL the variables that it names, and binds the expressions that need no statement."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from exdbsql.engine.query.binder.simple_expressions import bind_expression
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, Param
from exdbsql.engine.query.ir.per_dictionary import reads_dictionary
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.semantics.plan_dependencies import recorded_names
from exdbsql.engine.routines.casts import Casts
from exdbsql.engine.txn.routine_host import RoutineHost, Variable, Variables
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.names.search_path import ALL_NAMES, Names
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.nodes import Reference
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.domain_types import base_and_domain, variable_collation
from exdbsql.schema.types.nested_types import has_field_domains
from exdbsql.schema.types.sql_types import RECORD, SqlType, record_of
from exdbsql.schema.values.record import Shape


@lazy_dataclass(frozen=True)
class Environment:
    """What the statements of one compiled routine share, in all sessions."""

    routine_name: str
    casts: Casts
    program: nodes.Program
    is_read_only: bool
    on_conflict: str
    prints_strict_parameters: bool
    counts_steps: bool


class Sites(dict[int, Any]):
    """The parts of a compiled routine that belong to one session, by number. Each is made when it is first reached.

    Attributes:
        check_command: gets each new text of an EXECUTE.
    """

    def __init__(
        self,
        makers: Sequence[Callable[[Sites], Any]],
        environment: Environment,
        host: RoutineHost,
        check_command: Callable[[nodes.Dynamic, str], None],
    ) -> None:
        self._makers, self.environment, self.host, self.check_command = makers, environment, host, check_command

    def __missing__(self, number: int) -> Any:
        return self.setdefault(number, self._makers[number](self))


class Key(NamedTuple):
    """Locates a value: one of the inputs, or a `field` of an input that is a ``record``. `name` is for messages."""

    position: int
    field: int | None
    name: str


def unassigned(name: str) -> OperationalError:
    """The error for a field of a ``record`` that has no value."""
    return OperationalError(
        f'record "{name}" is not assigned yet',
        sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
        detail="The tuple structure of a not-yet-assigned record is indeterminate.",
    )


class VisibleVariables(Variables):
    """The `Variables` of embedded SQL. `shapes` has the current shape of each ``record`` among its inputs."""

    def __init__(self, sql: nodes.Sql, on_conflict: str, shapes: Sequence[Shape | None] = ()) -> None:
        self.on_conflict = on_conflict
        self._scope = sql.scope
        self._positions = {one: at for at, one in enumerate(sql.inputs)}
        self.shapes = dict(zip(sql.records.values(), shapes, strict=True))

    def named(self, parts: Sequence[str]) -> tuple[Variable, int] | None:
        found = self._scope.find(parts)
        if found is None:
            return None
        variable, count = found
        name = parts[count] if count < len(parts) else None
        if (at := Reference(variable, name).position) is not None:
            key = Key(self._positions[Reference(variable, name)], None, f"{variable.name}.{name}")
            return Variable(
                key, (variable.type.attributes or ())[at][1], variable.field_collation(at), variable.field_domain(at)
            ), count + 1
        position, kind = self._positions.get(Reference(variable)), variable.type
        if position is None:
            return None
        if (shape := self.shapes.get(variable)) is not None:
            if name in shape.names:
                at = shape.names.index(name)
                return Variable(
                    Key(position, at, f"{variable.name}.{name}"),
                    shape.types[at],
                    variable.field_collation(at, shape),
                    variable.field_domain(at, shape),
                ), count + 1
            kind = shape.composite or record_of(shape.attributes)
        elif variable.is_dynamic and name is not None:
            raise unassigned(variable.name)
        return Variable(
            Key(position, None, variable.name), kind, variable.collation, base_and_domain(variable.declared)[1]
        ), count

    def numbered(self, number: int) -> Variable | None:
        found = self.named([f"${number}"])
        return found and found[0]


class Parameters(Variables):
    """The `Variables` of EXECUTE, which are the values after USING."""

    on_conflict = "error"
    is_stored_text = False

    def __init__(self, types: Sequence[SqlType]) -> None:
        self._types = types

    def named(self, parts: Sequence[str]) -> None:
        return None

    def numbered(self, number: int) -> Variable | None:
        if not 0 < number <= len(self._types):
            return None
        kind, domain = base_and_domain(declared := self._types[number - 1])
        return Variable(Key(number - 1, None, f"${number}"), kind, variable_collation(declared, None), domain)


def parameter_type(kind: SqlType, domain: SqlType | None) -> SqlType:
    """The type of a value after USING. A row keeps its own type, because DDL may have changed that of its domain."""
    return kind if domain is None or (kind.element or kind).is_record else domain


class Simple(NamedTuple):
    """An expression that reads no table.

    Attributes:
        is_independent: whether it depends on no definition, so that it can be part of the routine's function.
        needs_statement: whether it depends on more than types and routines, so that only the pipeline may run it.
        domain: that of its value, if any.
    """

    expr: Expr
    uses: tuple[Variable, ...]
    is_independent: bool
    needs_statement: bool
    domain: SqlType | None


def bind_simple(sql: nodes.Sql, variables: VisibleVariables, names: Names, declared: SqlType | None) -> Simple | None:
    """Bind an expression if it reads no table. An untyped literal gets the type `declared`."""
    target = declared and base_and_domain(declared)[0].unconstrained
    if target and has_field_domains(target):  # The conversion from text checks them.
        target = None
    with recorded_names() as needed:
        bound = bind_expression(sql.text, variables, names, None, None if target == RECORD else target)
    if bound is None:
        return None
    known = names.dictionary
    if isinstance(bound.expr, Param) and bound.expr.known_type.is_record:  # RETURN NEW reads no labels.
        needed -= {one.name for one in bound.expr.known_type.scalar_types if one.is_enum}
    needs_statement = ALL_NAMES in needed or reads_dictionary(bound.expr) or any(map(names.is_relation, needed))
    depends = bool(bound.context.requirements) or any(name in known.routines or name in known.types for name in needed)
    expr = bound.expr
    if sql.keeps_domain and bound.domain:
        expr = Call(parameter_type(expr.known_type, bound.domain), expr.nullable, "domain", "{0}", (expr,))
    return Simple(expr, bound.uses, not (depends or needs_statement), needs_statement, bound.domain)


def may_be_inlined(simple: Simple) -> bool:
    """A literal with a date must be read when it is reached, under the TimeZone and DateStyle of that moment."""
    has_date = any(
        isinstance(part, Const) and part.value is not None and _has_date(part.type) for part in walk(simple.expr)
    )
    return simple.is_independent and not has_date and bool(simple.uses or not _divides(simple.expr))


def _has_date(kind: SqlType | None) -> bool:
    return kind is not None and ((kind.element or kind).subtype or kind.element or kind).is_temporal


def _divides(expr: Expr) -> bool:
    return any(isinstance(part, Call) and part.name in ("/", "%") for part in walk(expr))
