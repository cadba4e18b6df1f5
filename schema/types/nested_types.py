"""Functions over types that contain other types: arrays, domains and composite types.

A type holds its parts by value, so it can be encoded and decoded without a dictionary.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final

from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.composite_types import Attribute, Composite, composite_type
from exdbsql.schema.types.domain_types import Domain, DomainCheck, base_and_domain
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import BPCHAR, SqlType, array_of, enum_type
from exdbsql.schema.types.standard_domains import STANDARD_DOMAIN_OIDS
from exdbsql.schema.types.type_names import parse_type, stored_type_sql

PADDED: Final = " /* padded */"
"""Marks a bpchar column that keeps its padding. It is a comment in the stored name of the type."""


def is_user_defined(t: SqlType) -> bool:
    """Whether a type is an enum, a domain, a composite type or a range type of the user."""
    return t.is_enum or isinstance(t, (Domain, Composite, RangeType))


def parts_of(t: SqlType) -> list[SqlType]:
    """The declared types of a type's fields or of its base. An array is replaced by its element."""
    found = [one.declared for one in t.members] if isinstance(t, Composite) else []
    found += [t.declared_base] if isinstance(t, Domain) else []
    return [one.element or one for one in found]


def user_types(t: SqlType) -> Iterator[SqlType]:
    """The user-defined types in `t` at any depth, beginning with `t` or its element."""
    seen, todo = set(), [t.element or t]
    for one in todo:
        if is_user_defined(one) and one.name not in seen:
            seen.add(one.name)
            todo += parts_of(one)
            yield one


def with_parts(t: SqlType, change: Callable[[SqlType], SqlType]) -> SqlType:
    """A composite type or a domain whose `parts_of` are changed."""
    if isinstance(t, Domain):
        base, parent = base_and_domain(with_element(t.declared_base, change))
        return replace(t, base=base, parent=parent)
    if isinstance(t, Composite):
        members = (attribute(one.name, with_element(one.declared, change), one.collation) for one in t.members)
        return composite_type(t.name, members, t.source)
    return t


def with_element(t: SqlType, change: Callable[[SqlType], SqlType]) -> SqlType:
    """The changed type, or an array of the changed element."""
    return change(t) if t.element is None else array_of(change(t.element))


def attribute(name: str, declared: SqlType, collation: str | None = None) -> Attribute:
    """A field of a declared type, which may be a domain."""
    return Attribute(name, *base_and_domain(declared), collation)


def is_plain_domain(domain: Domain) -> bool:
    """Whether a user has declared a domain over a built-in or a composite type, without a collation."""
    base = domain.base.element or domain.base
    is_derived = domain.parent or domain.element or domain.collation or domain.name in STANDARD_DOMAIN_OIDS
    return not is_derived and (base.is_composite or not is_user_defined(base))


def has_field_domains(t: SqlType) -> bool:
    """Whether a field at any depth has a domain."""
    if (t.element or t).attributes is None:
        return False
    return any(isinstance(one, Composite) and any(m.domain for m in one.members) for one in user_types(t))


def converts_to(old: SqlType, new: SqlType) -> bool:
    """Whether every value of `old` is one of `new`, with NULL in added fields. Names may differ."""
    if old == new:
        return True
    if isinstance(old, Domain) and isinstance(new, Domain) and not (old.is_array or new.is_array):
        rules = ({one.not_null, False, *(check.expression for check in one.checks)} for one in (new, old))
        return set.issubset(*rules) and converts_to(old.declared_base, new.declared_base)
    if isinstance(old, Composite) and isinstance(new, Composite):
        added = new.members[len(old.members) :]
        return (
            len(old.members) <= len(new.members)
            and all(converts_to(a.declared, b.declared) for a, b in zip(old.members, new.members, strict=False))
            and not any(rules.not_null or rules.checks for one in added if one.domain for rules in one.domain.chain)
        )
    if isinstance(old, RangeType):
        return new.definition is not None and old.definition.name == new.definition.name
    if old.element is not None and new.element is not None:
        return converts_to(old.element, new.element)
    return old.labels is not None and new.labels is not None and set(old.labels) <= set(new.labels)


def structure_to_wire(t: SqlType) -> Any:
    """A type with all its parts, as plain lists. A built-in type is its text."""
    if not is_user_defined(t.element or t):
        return stored_type_sql(t)
    if t.element is not None:
        return ["array", structure_to_wire(t.element)]
    if isinstance(t, Domain):
        rules = t.not_null, t.default, [one.to_wire() for one in t.checks]
        return ["domain", t.name, structure_to_wire(t.declared_base), *rules, *filter(None, [t.collation])]
    if isinstance(t, Composite):
        member = column_type_to_wire if t.source == "table" else structure_to_wire
        return [t.source, t.name, [[one.name, member(one.declared), one.collation] for one in t.members]]
    if isinstance(t, RangeType):
        return ["range", t.name, t.options]
    return ["enum", t.name, list(t.labels or ())]


def column_type_to_wire(t: SqlType) -> Any:
    """Like `structure_to_wire`, for the column of a table. There, a plain ``bpchar`` removes trailing spaces."""
    return f"{t}{PADDED}" if (t.element or t) == BPCHAR else structure_to_wire(t)


def structure_from_wire(packed: Any) -> SqlType:
    """The inverse of `structure_to_wire`. Malformed data raises TypeError, ValueError or a database error."""
    match packed:
        case str():
            return parse_type(packed).unconstrained if packed.endswith(PADDED) else parse_type(packed)
        case ["array", element]:
            return array_of(structure_from_wire(element))
        case ["domain", str(name), base, bool(not_null), str() | None as default, checks, *collation]:
            listed = tuple(map(DomainCheck.from_wire, checks))
            base, parent = base_and_domain(structure_from_wire(base))
            domain = Domain(name, base=base, parent=parent, not_null=not_null, default=default, checks=listed)
            return replace(domain, collation=str(collation[0])) if collation else domain
        case ["type" | "table" | "view" as source, str(name), members]:
            made = (attribute(str(called), structure_from_wire(kind), collation) for called, kind, collation in members)
            return composite_type(name, made, source)
        case ["range", str(name), options]:
            return RangeType(name, **options)
        case ["enum", str(name), labels]:
            return enum_type(name, map(str, labels))
    raise ValueError("malformed type")
