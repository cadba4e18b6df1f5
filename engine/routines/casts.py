"""Converts values as PL/pgSQL assigns them: by an assignment cast if there is one, and otherwise through their text."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import chain, repeat
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.binder import domain_casts
from exdbsql.engine.query.binder.scalars import field_domains
from exdbsql.engine.query.codegen.function import compile_function, expression_compiler
from exdbsql.engine.query.functions.conversions import apply_modifiers, can_assign, convert, shape_of
from exdbsql.engine.query.functions.type_versions import changed_type, in_version, present_type, row_types_in
from exdbsql.engine.query.ir.expressions import Call, Column, Expr, null
from exdbsql.engine.query.semantics.plan_shapes import make_room
from exdbsql.engine.txn.routine_host import RoutineHost
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import TEXT, SqlType
from exdbsql.schema.values.record import Record, Shape

INPUTS: Final = 0
"""The relation whose columns are the inputs of an expression."""

_KEPT_VERSIONS: Final = 32

Typed = tuple[Any, SqlType]
"""A value whose type is known only at run time."""
RowFunction = Callable[[Transaction, Row], Any]


def input_at(position: int, kind: SqlType | None, nullable: bool = True) -> Column:
    """An input of an expression."""
    return Column(kind, nullable, INPUTS, position, "")


def function_of(expr: Expr, dictionary: Dictionary) -> RowFunction:
    """Compile an expression to a function of the transaction and its inputs."""
    module, compiler = expression_compiler(Definitions(dictionary, {}), {INPUTS: "row"})
    source = compiler.value(expr)
    module.numeric = False  # The routine has entered the decimal context.
    return compile_function(module, ["txn", "row"], source)


def declared_fields(row_type: SqlType) -> list[SqlType]:
    """The types of the fields of a row type, with their domains."""
    if isinstance(row_type, Composite):
        return [member.domain or member.type for member in row_type.members]
    return [kind for _, kind in row_type.attributes or ()]


def needed_type(declared: SqlType | None, given: SqlType | None) -> SqlType | None:
    """As in PostgreSQL, a value is not checked against the domain that it has. An outer join can make it NULL."""
    return base_and_domain(declared)[0] if declared is not None and declared == given else declared


class Casts:
    """The conversions of one routine. The target None gives the value as `Typed`.

    Attributes:
        followed: the declared types that contain row types, each with its version in `dictionary`.
        compiled_for: the definitions from which the declared types come.
        unchanged_in: the latest definitions for which `at` returned this object. Hot paths test it before they call.
        checks_parts: whether the domains of parsed fields and of appended elements are checked. In the expressions of
            tables and indexes they are not, because nodes of all releases must accept the same rows.
        trusts_domains: whether `needed_type` applies to single values, as it does to rows. It does in a polymorphic
            routine that no index calls, which must pass on an outer join's NULL. A field of NEW may be unchecked.
    """

    def __init__(
        self,
        dictionary: Dictionary,
        compiled_for: Dictionary | None = None,
        checks_parts: bool = False,
        trusts_domains: bool = False,
    ) -> None:
        self.dictionary, self.compiled_for = dictionary, compiled_for or dictionary
        self.checks_parts, self.trusts_domains, self.unchanged_in = checks_parts, trusts_domains, dictionary
        self.followed: dict[SqlType, SqlType] = {}
        self._versions: dict[int, tuple[Dictionary, Casts | None]] = {}
        self._of_values: dict[tuple[SqlType, SqlType | None], RowFunction | None] = {}

    def follow(self, declared: SqlType) -> bool:
        """Return whether a type contains row types. If so, `at` looks for changes of it."""
        if row_types_in(declared):
            self.followed[declared] = declared
        return declared in self.followed

    def at(self, dictionary: Dictionary) -> Casts:
        """The conversions for other definitions. They are these, unless a followed type differs."""
        known = self._versions.get(id(dictionary))
        if known is None:
            other = Casts(dictionary, self.compiled_for, self.checks_parts, self.trusts_domains)
            other.followed = {one: present_type(dictionary, one, self.dictionary) for one in self.followed}
            make_room(self._versions, _KEPT_VERSIONS)
            known = self._versions[id(dictionary)] = dictionary, None if other.followed == self.followed else other
        if known[1] is None:
            self.unchanged_in = dictionary
        return known[1] or self

    def present(self, declared: SqlType) -> SqlType:
        """The version of a type in `dictionary`."""
        return self.followed.get(declared) or present_type(self.dictionary, declared)

    def present_value(self, host: RoutineHost, txn: Transaction, typed: Typed, declared: SqlType) -> Any:
        """Convert one value to the session's version of a followed type."""
        dictionary, (value, kind) = host.plans.catalog.dictionary, typed
        if dictionary is self.unchanged_in or (casts := self.at(dictionary)) is self:
            return value if kind is declared else self.value(txn, typed, declared)
        old, new = (shape_of(base_and_domain(one)[0]) for one in (declared, casts.present(declared)))
        has_moved = new.attributes[: len(old.names)] != old.attributes
        if has_moved and isinstance(value, Record) and not kind.is_composite and value.attributes != new.attributes:
            if value.attributes == old.attributes:  # a ``record`` that was read before the DDL
                typed = old(*value), old.composite
            elif not (txn.takes_locks or host.executed_ddl):  # Without locks, it may have been read at any time.
                raise changed_type(host, declared)
        return casts.value(txn, typed, casts.present(declared))

    def expression(self, value: Expr, declared: SqlType | None, own_domain: SqlType | None = None) -> Expr:
        """The converted expression, or `value` itself if it needs no conversion. `own_domain` is that of `value`."""
        declared = needed_type(declared, own_domain) if self.trusts_domains else declared
        source = value.type or TEXT
        if declared is None:
            return Call(TEXT, False, "typed", "({0}, kind)", (value,), strict=False, names=(("kind", source),))
        target, domain = base_and_domain(declared)
        if source.name == target.name and row_types_in(target):
            value = in_version(self.dictionary, value, target)
        elif source.is_record and target.is_record:
            if target.attributes is not None and source != target:
                names = (("converted", RowCast(self, declared_fields(target), target).record),)
                value = Call(target, value.nullable, "cast", "converted(txn, {0})", (value,), names=names)
        elif source != target:
            if not (source.is_text or can_assign(source, target)):
                value = Call(TEXT, value.nullable, "cast", "text({0})", (value,), names=(("text", source.format),))
            value = convert(value, target)
            value = value if target == target.unconstrained else apply_modifiers(value, target, explicit=False)
            if self.checks_parts:
                value = field_domains.checked(self.dictionary, value)
        return value if domain is None else domain_casts.checked(self.dictionary, domain, value)

    def note_domains(self, declared: SqlType) -> None:
        """Look up the names that a later conversion to a type needs, so that the routine depends on them."""
        kind, domain = base_and_domain(declared)
        if domain is not None:
            with suppress(Error):  # The conversion reports it.
                domain_casts.checked(self.dictionary, domain, input_at(0, kind))
        for part in [declared.element] if declared.element else declared_fields(kind.element or kind):
            self.note_domains(part)

    def function(self, source: SqlType, declared: SqlType | None) -> RowFunction | None:
        """The function that converts the only field of a row, or None if nothing changes."""
        key = source, declared
        if key not in self._of_values:
            given = input_at(0, base_and_domain(source)[0])
            converted = self.expression(given, declared, source)
            self._of_values[key] = None if converted is given else function_of(converted, self.dictionary)
        return self._of_values[key]

    def value(self, txn: Transaction, typed: Typed, declared: SqlType) -> Any:
        """Convert one value."""
        function = self.function(typed[1], declared)
        return typed[0] if function is None else function(txn, (typed[0],))


class RowCast:
    """Converts rows to a list of types, by position. Missing fields are NULL, and extra fields are dropped.

    Args:
        casts: those of the routine.
        targets: the types of the result's fields.
        row_type: the type of the result of `record`.
        mismatch: if given, the rows must have the types of `targets` already. It is the message of the error.
    """

    def __init__(
        self, casts: Casts, targets: Sequence[SqlType | None], row_type: SqlType | None = None, mismatch: str = ""
    ) -> None:
        self._casts, self._targets, self._mismatch = casts, targets, mismatch
        self._shape = shape_of(row_type or TEXT)
        self._latest: tuple[Shape | None, RowFunction | None] = None, None

    def function(self, shape: Shape) -> RowFunction | None:
        """The function for rows of a shape, or None if they need no change."""
        known, function = self._latest
        if shape is not known:
            function = function if shape == known else self._compiled(shape)
            self._latest = shape, function
        return function

    def rows(self, txn: Transaction, shape: Shape, rows: list[Row]) -> list[Row]:
        """Convert all rows."""
        function = self.function(shape)
        return rows if function is None else [function(txn, row) for row in rows]

    def record(self, txn: Transaction, record: Record) -> Record:
        """Convert a row value."""
        function = self.function(record.shape)
        return Record(record.values if function is None else function(txn, record.values), self._shape)

    def _compiled(self, shape: Shape) -> RowFunction | None:
        columns, domains = shape.attributes, declared_fields(shape.composite) if shape.composite else shape.domains
        targets = map(needed_type, self._targets, chain(domains, repeat(None)))
        given: list[Expr] = [input_at(at, kind) for at, (_, kind) in enumerate(columns)]
        if self._mismatch:
            self._check([kind for _, kind in columns])
        padded = given + [null(base_and_domain(target or TEXT)[0]) for target in self._targets[len(given) :]]
        fields = [self._casts.expression(value, target) for value, target in zip(padded, targets, strict=False)]
        if fields == given:
            return None
        template = f"({''.join(f'{{{at}}}, ' for at in range(len(fields)))})"
        return function_of(Call(TEXT, False, "row", template, tuple(fields), strict=False), self._casts.dictionary)

    def _check(self, given: Sequence[SqlType]) -> None:
        wanted = [base_and_domain(target or TEXT)[0] for target in self._targets]
        details = [
            f"Returned type {one} does not match expected type {other} in column {number}."
            for number, (one, other) in enumerate(zip(given, wanted, strict=False), 1)
            if one.name != other.name
        ]
        if len(given) != len(wanted):
            counts = f"({len(given)}) does not match expected column count ({len(wanted)})"
            details.append(f"Number of returned columns {counts}.")
        if details:
            raise ProgrammingError(self._mismatch, sqlstate=sqlstate.DATATYPE_MISMATCH, detail=details[0])
