"""Converts definitions to and from lists that the codec can serialize.

A type is encoded as its DDL text, or as its structure if it has fields. A malformed list raises KeyError, TypeError, ValueError or ProgrammingError.
:func:`exdbsql.schema.dictionary_wire.dictionary_from_wire` converts these to ProtocolError.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from exdbsql.schema.model.objects.conflict_policy import NO_POLICY, parse_policy
from exdbsql.schema.model.objects.partitions import (
    PartitionKey,
    PartitionOf,
)
from exdbsql.schema.model.objects.plain_data import decoder, fields_to_wire, from_wire, require_text, to_wire
from exdbsql.schema.model.objects.table import (
    PADDING_RULE,
    Check,
    Column,
    ForeignKey,
    Identity,
    IndexColumn,
    IndexDef,
    Table,
    TableKind,
    UniqueKey,
    View,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain, DomainCheck, base_and_domain
from exdbsql.schema.types.nested_types import (
    PADDED,
    column_type_to_wire,
    is_plain_domain,
    structure_from_wire,
    structure_to_wire,
)
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType, enum_type
from exdbsql.schema.types.type_names import parse_declared_type, parse_type, stored_type_sql


def table_to_wire(table: Table) -> list[Any]:
    """id, name, kind, columns, primary key or None, uniques, checks, foreign keys; a materialized view's query and state.

    The last fields are omitted where they have their defaults. True after the counters marks late constraints.
    """
    last = *table.counters, *filter(None, [table.has_late_constraints])
    rules = (table.on_error, *last) if last or table.on_error != "abort" else ()
    is_long = table.is_in_partition_tree or table.strict_conflicts or bool(rules)
    is_plain = table.enforces_references and not (table.has_parameters or is_long)
    return [
        table.id,
        table.name,
        table.kind.value,
        [column_to_wire(column) for column in table.columns],
        _constraint_to_wire(table.primary_key) if table.primary_key else None,
        [_constraint_to_wire(key) for key in table.uniques],
        [_check_to_wire(check) for check in table.checks],
        [_constraint_to_wire(key) for key in table.foreign_keys],
        *(() if table.query is None and is_plain else (table.query, table.is_populated)),
        *(() if is_plain else (table.enforces_references,)),
        *((table.storage,) if table.has_parameters or is_long else ()),
        *([None] * is_long if table.on_conflict == NO_POLICY else (str(table.on_conflict),)),
        *(to_wire((table.partition_key, table.partition_of)) if is_long else ()),
        *((table.strict_conflicts, *rules) if table.strict_conflicts or rules else ()),
    ]


def type_to_wire(enum: SqlType) -> list[Any]:
    """name, labels of an enum type; or name, base type, NOT NULL, default, checks of a domain.

    Any other type, and a domain that contains another user-defined type, is its structure alone.
    """
    if (
        enum.is_composite
        or isinstance(enum, RangeType)
        or (isinstance(enum, Domain) and (_has_structure(enum.base) or not is_plain_domain(enum)))
    ):
        return [structure_to_wire(enum)]
    if isinstance(enum, Domain):
        checks = [one.to_wire() for one in enum.checks]
        return [enum.name, stored_type_sql(enum.base), enum.not_null, enum.default, checks]
    return [enum.name, list(enum.labels or ())]


def _has_structure(t: SqlType) -> bool:
    return (t.element or t).is_composite


def type_from_wire(packed: Any) -> SqlType:
    """The type that `type_to_wire` gave."""
    if len(packed) == 1:
        return structure_from_wire(packed[0])
    if len(packed) > 2:
        name, base, not_null, default, listed = packed
        checks = tuple(map(DomainCheck.from_wire, listed))
        return Domain(
            require_text(name),
            base=parse_type(require_text(base)),
            not_null=bool(not_null),
            default=_or_none(default),
            checks=checks,
        )
    name, labels = packed
    return enum_type(require_text(name), map(require_text, labels))


def table_from_wire(packed: Any, types: Mapping[str, SqlType]) -> Table:
    """The table that `table_to_wire` gave; `types` are those of its dictionary."""
    table_id, name, kind, columns, primary_key, uniques, checks, foreign_keys, *materialized = packed
    query, is_populated, *options = materialized or (None, True)
    return Table(
        id=int(table_id),
        name=require_text(name),
        kind=TableKind(kind),
        columns=tuple(_column_from_wire(column, types) for column in columns),
        primary_key=None if primary_key is None else _constraints_from_wire(UniqueKey, [primary_key])[0],
        uniques=_constraints_from_wire(UniqueKey, uniques),
        checks=tuple(Check(*DomainCheck.from_wire(one if len(one) > 2 else [*one, True])) for one in checks),
        foreign_keys=_constraints_from_wire(ForeignKey, foreign_keys),
        query=_or_none(query),
        is_populated=bool(is_populated),
        enforces_references=all(options[:1]),
        storage=options[1] if options[1:] else "auto",
        on_conflict=parse_policy(require_text(options[2])) if any(options[2:3]) else NO_POLICY,
        partition_key=decoder(PartitionKey | None)(options[3]) if options[3:] else None,
        partition_of=decoder(PartitionOf | None)(options[4]) if options[3:] else None,
        strict_conflicts=any(options[5:6]),
        on_error=options[6] if options[6:] else "abort",
        counters=tuple(require_text(one) for one in options[7:] if one is not True),
        has_late_constraints=True in options[7:],
    )


def index_to_wire(index: IndexDef) -> list[Any]:
    """name, table, columns with directions, expressions and ends of NULLs, unique, condition, INCLUDE, NULLS NOT DISTINCT.

    The method and the options follow unless it is a btree index without options. An EXCLUDE constraint adds its operators and timing.
    """
    columns = [
        [
            c.name,
            c.descending,
            c.expression,
            c.nulls_swapped,
            *filter(None, [c.operator_class, c.class_sql, c.ignores_padding, _collation_fields(c)]),
        ]
        for c in index.columns
    ]
    rest: list[Any] = [list(index.include), index.nulls_not_distinct]
    if index.method != "btree" or index.options or index.exclusion:
        rest += [index.method, list(map(list, index.options))]
    if one := index.exclusion:
        rest += fields_to_wire(one)
    return [index.name, index.table, columns, index.unique, index.where, *rest]


def _collation_fields(part: IndexColumn) -> dict[str, str]:
    return {name: value for name in ("collation", "inert_collation", "key_rule") if (value := getattr(part, name))}


def index_from_wire(packed: Any) -> IndexDef:
    """The index that `index_to_wire` gave."""
    name, table, columns, unique, where, include, nulls_equal, *rest = packed
    method, options, *exclusion = rest or ("btree", ())
    index = from_wire(
        IndexDef, [name, table, (), unique, where, include, nulls_equal, method, options, exclusion or None]
    )
    return replace(index, columns=tuple(map(_index_column_from_wire, columns)))


def _index_column_from_wire(packed: Any) -> IndexColumn:
    column, descending, text, swapped, *rest = packed
    collation = rest.pop() if rest and isinstance(rest[-1], dict) else {}
    classes = dict(zip(("operator_class", "class_sql"), (one for one in rest if one is not True), strict=False))
    part = {"name": column, "descending": descending, "expression": text, "nulls_swapped": swapped}
    return from_wire(IndexColumn, {**part, **classes, **collation, "ignores_padding": True in rest})


def view_to_wire(view: View) -> list[Any]:
    """name, query, names of columns. The check option and the defaults follow only if there are any."""
    options = [view.check_option, list(map(list, view.defaults))] if view.has_write_options else []
    return [view.name, view.query, list(view.columns), *options]


def view_from_wire(packed: Any) -> View:
    """The view of name, query, names of columns."""
    name, query, columns, *options = packed
    return from_wire(View, [name, query, columns, False, *(options or ("", ()))])


def _check_to_wire(check: Check) -> list[Any]:
    """The form of a domain's check. A valid check in UTC has only its name and its expression."""
    packed = DomainCheck(*fields_to_wire(check)).to_wire()
    return packed[:2] if packed[2:] == [True] else packed


def _constraint_to_wire(constraint: UniqueKey | ForeignKey) -> list[Any]:
    """Only NOT VALID and INCLUDE have the last field, so that other constraints keep their shorter form."""
    packed = fields_to_wire(constraint)
    is_long = constraint.include if isinstance(constraint, UniqueKey) else not constraint.is_valid
    return packed if is_long else packed[:-1]


def _constraints_from_wire(kind: type[UniqueKey | ForeignKey], packed: Any) -> tuple[Any, ...]:
    last = () if kind is UniqueKey else True
    return tuple(from_wire(kind, one if len(one) == len(kind.__match_args__) else [*one, last]) for one in packed)


def column_to_wire(column: Column) -> list[Any]:
    """name, type, NOT NULL, default, generation expression (in a list if virtual), identity; any collation."""
    identity = column.identity.value if column.identity else None
    to_wire = column_type_to_wire if _has_structure(column.type) or column.keeps_padding else stored_type_sql
    declared = to_wire(column.domain or column.type)
    if column.domain is None and (column.type.element or column.type).is_oid_alias:
        declared = f"pg_catalog.{declared}"  # A user-defined type may have the name.
    generated = [column.generated] if column.is_virtual else column.generated
    packed = [column.name, declared, column.not_null, column.default, generated]
    return [*packed, identity, *filter(None, [column.collation, column.collation and column.key_rule])]


def _column_from_wire(packed: Any, types: Mapping[str, SqlType]) -> Column:
    name, type_text, not_null, default, generated, identity, *collation = packed
    keeps_padding = isinstance(type_text, str) and type_text.endswith(PADDED)
    if isinstance(type_text, str) and not keeps_padding:
        base, domain = base_and_domain(parse_declared_type(type_text, types) if types else _built_in(type_text))
    else:
        base, domain = base_and_domain(structure_from_wire(type_text))
    return Column(
        name=require_text(name),
        type=base,
        domain=domain,
        collation=require_text(collation[0]) if collation else None,
        key_rule=require_text(collation[1]) if collation[1:] else PADDING_RULE if keeps_padding else None,
        not_null=bool(not_null),
        default=_or_none(default),
        is_virtual=(is_virtual := isinstance(generated, list | tuple)),
        generated=require_text(*generated) if is_virtual else _or_none(generated),
        identity=None if identity is None else Identity(identity),
    )


@lru_cache(maxsize=256)
def _built_in(text: str) -> SqlType:
    return parse_declared_type(require_text(text), {})


def _or_none(value: Any) -> str | None:
    return None if value is None else require_text(value)
