"""Converts values between two versions of an enum or row type. A running routine or a temporary table can outlive DDL.

Labels are never removed or reordered. Versions that differ only by RENAME VALUE therefore agree in their positions.
All others are matched by label, because another type may have taken the name.

A row value knows its own version, and is converted by column. In the present version, it lacks
the dropped fields and has the defaults of the added ones. A former version takes only a row that loses nothing.

`origins` matches the fields of two versions of a row type. Fields have no IDs. The DDL that the running routines have
executed shows what has become of each one. After any other DDL only the names are known, which cannot tell a renamed
field from a dropped and an added one.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.engine.txn.routine_host import RoutineHost
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ConflictError, Error, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import find_type, note_names
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.row_types import relation_of, row_type_name
from exdbsql.schema.model.statements.ddl_actions import DropColumn, RenameColumn, SetType
from exdbsql.schema.model.statements.ddl_statements import (
    AlterTable,
    AlterType,
    AlterView,
    ChangeAttributes,
    DdlStatement,
)
from exdbsql.schema.types.composite_types import Composite, composite_type
from exdbsql.schema.types.nested_types import is_user_defined, user_types, with_element, with_parts
from exdbsql.schema.types.sql_types import SqlType, record_of
from exdbsql.schema.values.record import Record

Origins = list[tuple[int, bool] | None]
"""For each field, its former position and whether a cast is known to convert its values. None marks a new field."""


def origins(
    old: Composite, new: Composite, steps: Iterable[tuple[Composite, DdlStatement, Composite]]
) -> Origins | None:
    """The origins of the fields of `new`, or None if they are unknown.

    `steps` are statements with the versions before and after them, latest first. Some may have been rolled back.
    """
    found: Origins = [(at, True) for at in range(len(new.members))]
    for before, statement, after in steps:
        if new == old:
            break
        if after == new != before:
            found, new = _composed(list(_of_step(before, statement, after)), found), before
    if new == old:
        return found
    former, names = old.shape.names, new.shape.names
    if names[: len(former)] != former and names != tuple(name for name in former if name in names):
        return None
    return _composed([(former.index(name), False) if name in former else None for name in names], found)


def _composed(first: Origins, second: Origins) -> Origins:
    return [(early[0], early[1] and late[1]) if late and (early := first[late[0]]) else None for late in second]


def _of_step(before: Composite, statement: DdlStatement, after: Composite) -> Iterator[tuple[int, bool] | None]:
    positions, computed = {name: at for at, name in enumerate(before.shape.names)}, set()
    for action in _actions(statement):
        match action:
            case RenameColumn() if action.name in positions and action.name not in after.shape.names:
                positions[action.new_name] = positions[action.name]
            case DropColumn() if before.shape.names != after.shape.names:
                positions.pop(action.name, None)
            case SetType() if action.using is not None:
                computed.add(action.name)
    return ((positions[name], name not in computed) if name in positions else None for name in after.shape.names)


def _actions(statement: DdlStatement) -> Iterable[object]:
    match statement:
        case AlterTable(actions=actions):
            return actions
        case AlterType(action=ChangeAttributes(changes=changes)):
            return (RenameColumn(one.name, one.new.name) if one.new else DropColumn(one.name) for one in changes)
        case AlterView(column=(name, new_name)):
            return [RenameColumn(name, new_name)]
    return ()


def row_types_in(kind: SqlType) -> list[Composite]:
    """The named row types that a type is or contains."""
    return [one for one in user_types(kind) if isinstance(one, Composite)]


def present_type(dictionary: Dictionary, kind: SqlType, former: Dictionary | None = None) -> SqlType:
    """A type with the dictionary's versions of the enum and row types in it. `former` serves to find renamed types."""
    present = partial(present_type, dictionary, former=former)
    if kind.element is not None:
        return kind if present(kind.element) == kind.element else with_element(kind, present)
    if kind.is_enum:
        note_names(kind.name)
        is_related = any(map(set(kind.labels or ()).issubset, _spellings(dictionary, kind.name)))
        return dictionary.types[kind.name] if is_related else kind
    if isinstance(kind, Composite) and (found := _row_type(dictionary, kind.name, former)):
        note_names(*(one.name for one in kind.scalar_types if one.is_enum))
        return kind if found.members == kind.members else composite_type(kind.name, found.members, found.source)
    if is_user_defined(kind):
        return with_parts(kind, present)
    return record_of((name, present(one)) for name, one in kind.attributes) if kind.attributes else kind


def _row_type(dictionary: Dictionary, name: str, former: Dictionary | None = None) -> Composite | None:
    found, relation = find_type(dictionary, name), relation_of(name)
    if found is None and former and (renamed := _new_name(dictionary, name, former)):
        return _row_type(dictionary, renamed)
    if relation in dictionary.views:
        found = dictionary.binder.view_row_type(dictionary, dictionary.views[relation])
    return found if isinstance(found, Composite) else None


def _new_name(dictionary: Dictionary, name: str, former: Dictionary) -> str | None:
    """The name of a row type of `former`, if the type has been renamed since."""
    relation = relation_of(name)
    if old := former.tables.get(relation):
        new = dictionary.table_by_id(old.id)
        return row_type_name(new.name) if new and new.name != relation else None
    seed, seed_of = former.oid_of.owner_seed(relation), dictionary.oid_of.owner_seed
    if find_type(dictionary, name) and seed_of(relation) == seed:
        return None
    return next((row_type_name(one) for one in (*dictionary.types, *dictionary.views) if seed_of(one) == seed), None)


def with_present_name(dictionary: Dictionary, kind: Composite, former: Dictionary) -> Composite:
    """A version of a row type under the name that the type has now. Another type may have taken its former name."""
    renamed = _new_name(dictionary, kind.name, former)
    if renamed is None:
        return kind
    successor = _row_type(dictionary, kind.name)
    is_original = successor is None or successor != kind == _row_type(former, kind.name)
    return composite_type(renamed, kind.members, kind.source) if is_original else kind


def _spellings(dictionary: Dictionary, name: str) -> list[tuple[str, ...]]:
    return dictionary.oid_of.spellings(dictionary.types.get(name))


def in_present_version(dictionary: Dictionary, value: Expr) -> Expr:
    """A value as one of its `present_type`."""
    return in_version(dictionary, value, present_type(dictionary, value.known_type))


def are_versions(one: SqlType | None, other: SqlType | None) -> bool:
    """Whether two types are different versions of an enum type, or arrays of them."""
    return bool(one and other and (one.element or one).is_enum and one.name == other.name and one != other)


def in_version(dictionary: Dictionary, value: Expr, target: SqlType) -> Expr:
    """A value as one of another version of its type. A label that this version lacks raises 22P02."""
    old = value.known_type
    if old == target:
        return value
    has_rows = (target.element or target).is_record
    template = f"conversion({'txn' if has_rows else None}).value(*versions, {{0}})"
    names = ("conversion", partial(Conversion, dictionary)), ("versions", (old, target))
    return Call(target, value.nullable, "cast", template, (value,), names=names)


def changed_type(host: RoutineHost, *kinds: SqlType) -> Error:
    """The error for a value that does not convert. Only after another session's DDL can a new attempt succeed."""
    kind = next((one for one in kinds if present_type(host.dictionary, one) != one), kinds[0])
    message = f"type {kind} was changed during the call, and a value does not fit both definitions"
    if any(present_type(before, kind) != present_type(after, kind) for before, _, after in host.executed_ddl):
        hint = "Change the definition outside this routine."
        return ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH, hint=hint)
    return ConflictError(message, hint="Run the transaction again.")


class Conversion:
    """Converts one value, with all its elements and fields. Only rows need the transaction."""

    def __init__(self, dictionary: Dictionary, txn: Any) -> None:
        self._dictionary, self._txn = dictionary, txn
        self._host: RoutineHost = txn and txn.given_values.host
        self._defaults: dict[tuple[str, str], Any] = {}
        self._origins: dict[tuple[Composite, Composite], tuple[Origins, list[int]]] = {}

    def value(self, old: SqlType, new: SqlType, value: Any) -> Any:
        """A value of the type `old` as one of `new`. The rows in it may be of any versions."""
        if value is None or (old == new and not (new.element or new).is_record):
            return value
        if old.element and new.element:
            return map_array(value, partial(self.value, old.element, new.element))
        if old.labels is not None and new.labels is not None:
            spellings = _spellings(self._dictionary, new.name)
            has_position = old.labels in spellings and new.labels in spellings and value.position < len(new.labels)
            return new.parse(new.labels[value.position] if has_position else value.label)
        if isinstance(old, Composite) and isinstance(new, Composite):
            return self._row(value.shape.composite or old, new, value)
        if not new.is_record:
            return new.coerce(new.parse(old.format(value)))
        return (
            shape_of(new)(*map(self.value, value.shape.types, shape_of(new).types, value)) if new.attributes else value
        )

    def _row(self, old: Composite, new: Composite, row: Record) -> Record:
        if (old, new) not in self._origins:
            self._origins[old, new] = self._matched(old, new)
        (found, lost), fields = self._origins[old, new], []
        if any(row[at] is not None for at in lost):
            raise changed_type(self._host, new)
        for origin, (name, kind) in zip(found, new.shape.attributes, strict=True):
            if origin is not None:
                fields.append(self.value(old.shape.types[origin[0]], kind, row[origin[0]]))
                continue
            if (new.name, name) not in self._defaults:
                self._defaults[new.name, name] = self._default(relation_of(new.name), name, kind)
            fields.append(self._defaults[new.name, name])
        return new.shape(*fields)

    def _default(self, relation: str, name: str, kind: SqlType) -> Any:
        """The default with which a column was added. As in PostgreSQL, a volatile one gives NULL."""

        def has_column(dictionary: Dictionary) -> bool:
            return relation in dictionary.tables and dictionary.tables[relation].has_column(name)

        adding = (after for before, _, after in reversed(self._host.executed_ddl) if not has_column(before))
        for known in filter(has_column, [*adding, self._host.dictionary]):
            table = expanded(known.tables[relation])
            at, compiled = table.column_index(name), compiler()
            if compiled.default_is_volatile(known, table, at) and not compiled.default_is_stable(known, table, at):
                break
            value = compiled.default_function(table, Definitions(known, {}), at)(self._txn)
            return self.value(table.columns[at].type, kind, value)
        return None

    def _matched(self, old: Composite, new: Composite) -> tuple[Origins, list[int]]:
        """The origins of the fields, and the old positions whose values cannot be converted."""
        is_forward = present_type(self._host.dictionary, new) == new
        first, last = (old, new) if is_forward else (new, old)
        steps = (
            (_row_type(before, new.name) or first, statement, _row_type(after, new.name) or first)
            for before, statement, after in reversed(self._host.executed_ddl)
        )
        found, lost = origins(first, last, steps), []
        if found is not None and not is_forward:
            kept = {origin[0]: (at, False) for at, origin in enumerate(found) if origin}
            lost = [at for at, origin in enumerate(found) if not origin]
            found = [kept[at] for at in sorted(kept)] if len(kept) == len(new.members) else None
        if found is None:
            raise changed_type(self._host, new)
        pairs = ((*origin, kind) for origin, kind in zip(found, new.shape.types, strict=True) if origin)
        return found, lost + [
            at for at, is_cast, kind in pairs if not (is_cast or _is_alike(old.shape.types[at], kind))
        ]


def _is_alike(old: SqlType, new: SqlType) -> bool:
    """Whether a conversion between two types changes no value."""
    is_version = old.name == new.name and is_user_defined(old.element or old)
    return old == new or is_version or (old.is_integer and new.is_integer) or (old.is_text and new.is_text)
