"""Continues a call after DDL has changed the row type of one of its variables.

The code of a routine has the positions and types of fields built in. It uses them while its local `CURRENT` is true,
which it tests again whenever it assigns or passes on a whole row. After a change, PostgreSQL's rules apply:

1. A row variable keeps the fields of its value. Its local may then hold a `Record` instead of a tuple.
2. A new value gets the fields of the definition for which its query was planned.
3. A whole row, and each row within an array or a field, is converted to the present definition when it is read.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.functions.type_versions import Conversion, changed_type, row_types_in, with_present_name
from exdbsql.engine.query.semantics.plan_shapes import make_room
from exdbsql.engine.routines import parts
from exdbsql.engine.routines.casts import Casts, Typed
from exdbsql.engine.routines.embedded import Embedded, Expression, ExpressionCode
from exdbsql.engine.routines.inputs import Sites
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.plpgsql.nodes import Reference, Scope, Sql, Variable
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.nested_types import with_parts
from exdbsql.schema.types.sql_types import SqlType

CURRENT: Final = "is_current"

_MAX_PREPARED: Final = 8


class Retyped:
    """Embedded SQL that is prepared for the types of its variables' values. Its inputs are ``sql.variables``."""

    def __init__(self, sites: Sites, sql: Sql, prepare: Callable[[Sites, Sql], Embedded]) -> None:
        self._sites, self._sql, self._prepare = sites, sql, prepare
        self._prepared: dict[object, tuple[Embedded, list[tuple[int, int | None]]]] = {}

    def run(self, txn: Transaction, inputs: Row) -> Any:
        """As ``Embedded.run``."""
        sites, sql = self._sites, self._sql
        casts = sites.environment.casts.at(sites.host.dictionary)
        held = [_as_held(casts, txn, *pair) for pair in zip(sql.variables, inputs, strict=True)]
        if (key := (casts, *(kind for _, kind in held))) not in self._prepared:
            new = {one: replace(one, declared=kind) for one, (_, kind) in zip(sql.variables, held, strict=True)}
            mentions = [Reference(new[variable], field) for variable, field in sql.mentions]
            sql = replace(sql, scope=_with_variables(sql.scope, new), mentions=mentions)
            make_room(self._prepared, _MAX_PREPARED)
            places = [(sql.variables.index(one.variable), one.position) for one in sql.inputs]
            self._prepared[key] = self._prepare(sites, sql), places
        embedded, places = self._prepared[key]
        values = ((held[at][0], field) for at, field in places)
        return embedded.run(txn, tuple(one if one is None or field is None else one[field] for one, field in values))


def expression(declared: SqlType | None, sites: Sites, sql: Sql) -> Embedded:
    """Prepare an expression for `Retyped`."""
    return Expression(sites, ExpressionCode(sites.environment.casts, sql, declared))


def _with_variables(scope: Scope, new: dict[Variable, Variable]) -> Scope:
    variables = {name: new.get(one, one) for name, one in scope.variables.items()}
    return Scope(scope.parent and _with_variables(scope.parent, new), scope.label, variables)


def _as_held(casts: Casts, txn: Transaction, variable: Variable, value: Any) -> Typed:
    """The value of a variable, and the type that the variable has with it."""
    declared = variable.declared
    if declared not in casts.followed:
        return value, declared
    if value is None or not variable.is_row:
        return in_version(casts, txn, casts.present(declared), value), casts.present(declared)
    named = with_present_name(casts.dictionary, value.shape.composite, casts.compiled_for)
    value = named.shape(*value.values)
    kind: SqlType = named
    if any((one.element or one).is_record for one in value.shape.types):
        kind = with_parts(kind, lambda part: casts.present(part) if row_types_in(part) else part)
        shape = shape_of(kind)
        value = shape(*map(Conversion(casts.dictionary, txn).value, value.shape.types, shape.types, value))
    return value, replace(declared, base=kind) if isinstance(declared, Domain) else kind


def in_version(casts: Casts, txn: Transaction, declared: SqlType, value: Any) -> Any:
    """A row or an array of rows, in one version of its type."""
    kind = base_and_domain(declared)[0]
    return Conversion(casts.dictionary, txn).value(kind, kind, value)


def assigned(sites: Sites, txn: Transaction, variable: Variable, old: Any, *change: Any) -> Any:
    """As `parts.assigned`."""
    casts = sites.environment.casts.at(sites.host.dictionary)
    old, declared = _as_held(casts, txn, variable, old)
    return parts.assigned(casts, txn, replace(variable, declared=declared), old, *change)


def subject(sites: Sites, txn: Transaction, typed: Typed, kind: SqlType) -> Any:
    """The subject of a CASE as a value of the type for which the comparisons were compiled."""
    value = sites.environment.casts.value(txn, typed, kind)
    if typed[1] != kind and value != typed[0]:
        raise changed_type(sites.host, *sites.environment.casts.followed)
    return value
