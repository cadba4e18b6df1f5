"""Binds ``satisfies_hash_partition(parent, modulus, remainder, key values)``."""

from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Any

from exdbsql.engine.partitions.bounds import bounds_of
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Call, Expr, slots
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import ALL_NAMES, note_names
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.partition_hash import key_hasher
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, OID, SqlType

_invalid = partial(DataError, sqlstate=sqlstate.INVALID_PARAMETER_VALUE)


def satisfies_hash_partition(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """The call. Its parent is looked up at run time."""
    context = binder.context
    if len(node.args) < 4:
        raise operators.no_function(context, node, node.name, list(map(binder.bind, node.args)))
    note_names(ALL_NAMES)
    fixed = [
        operators.implicit(context, one, binder.bind(one), kind, "argument of satisfies_hash_partition")
        for one, kind in zip(node.args, (OID, INTEGER, INTEGER), strict=False)
    ]
    key = list(map(binder.typed, node.args[3:]))
    test = partial(_satisfies, cache(partial(_hasher, context.dictionary, [one.known_type for one in key])))
    template = f"satisfies({slots(len(node.args))})"
    return Call(BOOLEAN, False, node.name, template, (*fixed, *key), strict=False, names=(("satisfies", test),))


def _satisfies(
    hasher: Callable[[int], Callable[..., int]], oid: int | None, modulus: int | None, remainder: int | None, *key: Any
) -> bool:
    if oid is None or modulus is None or remainder is None:
        return False
    if modulus <= 0:
        raise _invalid("modulus for hash partition must be an integer value greater than zero")
    if not 0 <= remainder < modulus:
        raise _invalid("remainder for hash partition must be at least zero and less than modulus")
    return hasher(oid)(*key) % modulus == remainder


def _hasher(dictionary: Dictionary, given: Sequence[SqlType], oid: int) -> Callable[..., int]:
    tables = (one for one in dictionary.tables.values() if one.partition_key and one.partition_key.strategy == "hash")
    name = next((one.name for one in tables if dictionary.oid_of.relation(one.name) == oid), None)
    if name is None:
        raise _invalid(f"relation with OID {oid} is not a hash partitioned table")
    types = bounds_of(dictionary, name).types
    if len(types) != len(given):
        raise _invalid(
            f"number of partitioning columns ({len(types)}) does not match number of partition keys provided "
            f"({len(given)})"
        )
    for number, (wanted, kind) in enumerate(zip(types, given, strict=True), 1):
        if wanted.name != kind.name and not (wanted.is_text and kind.is_text):
            raise _invalid(f"column {number} of the partition key has type {wanted}, but its value has type {kind}")
    return key_hasher(types)
