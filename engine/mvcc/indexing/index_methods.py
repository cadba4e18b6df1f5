"""Finds the operator class of an index column, among the built-in classes and those of :mod:`exdbsql.extensions`.

A built-in type that has an order needs no class: every method in `BUILT_IN_METHODS` accepts it under any class name.
"""

import re
from collections.abc import Container, Iterator, Sequence
from typing import Final

from exdbsql.engine.mvcc.indexing.built_in_classes import CLASSES
from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.extensions.manifests import Manifest, listing, manifests
from exdbsql.schema.model.objects.table import BUILT_IN_METHODS, ORDERED_METHODS, IndexDef
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType

_MAX_SIGNATURE_BYTES: Final = 2024
_ALSO_ACCEPTED_AS: Final = {"character varying": "text", "cidr": "inet"}
_PLAIN_SCALARS: Final = ("macaddr", "macaddr8", "money")
"""The types of folders that need no class, like those of the core."""


def classes_of(manifest: Manifest) -> Sequence[OperatorClass]:
    """Return the operator classes of a folder."""
    return manifest.load("indexing", "OPERATOR_CLASSES") or ()


def all_classes() -> Iterator[OperatorClass]:
    """Iterate over the classes of all folders, which it loads, and the built-in ones."""
    yield from CLASSES
    for manifest in manifests():
        yield from classes_of(manifest)


def _is_from(manifest: Manifest, kind: SqlType) -> bool:
    return kind.name in manifest.types and kind.definition is not None


def find_class(
    method: str, declared: str | None, kind: SqlType, installed: Container[str] = ()
) -> OperatorClass | None:
    """Return the declared class, or the type's default, if it accepts the type. `installed` extensions add defaults."""
    if isinstance(kind, RangeType):  # The classes of ranges do not depend on the subtype.
        kind = SqlType("nummultirange" if kind.is_multirange else "numrange")
    elif kind.definition is not None and listing("types", kind.definition.base or ""):
        kind = kind.represented_as
    names = {kind.name, "anyarray" if kind.is_array else _ALSO_ACCEPTED_AS.get(kind.name)}
    if kind.definition is not None and kind.definition.layout[0] == "S" and declared and method not in ORDERED_METHODS:
        names.add("text")  # The class takes the `str` of a string type's values.
    if kind.is_enum:
        names.add("anyenum")
    found = [one for one in CLASSES if one.type in names]
    for manifest in manifests():
        if _is_from(manifest, kind):
            found += [one for one in classes_of(manifest) if one.type in (kind.name, "anyrange")]
        elif kind.element is not None and _is_from(manifest, kind.element):
            found += [one for one in classes_of(manifest) if one.type == kind.name]
        elif declared in manifest.operator_classes or manifest.name in installed:
            found += [one for one in classes_of(manifest) if one.type in names]
    usable = (one for one in found if one.method == method)
    return next((one for one in usable if (one.is_default if declared is None else one.name == declared)), None)


def column_classes(index: IndexDef, types: Sequence[SqlType]) -> list[OperatorClass | None]:
    """Return the class of each key part, given their types. None stands for a part that is only compared.

    Raises:
        ProgrammingError: 42704, no such method or class; 42804, a class is for another type; 22023, a wrong option.
        NotSupportedError: the method takes one column.
    """
    method = index.method
    if method not in BUILT_IN_METHODS:
        if not any(one.method == method for one in all_classes()):
            raise ProgrammingError(f'access method "{method}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
        if len(types) > 1 or index.include:
            feature = "included columns" if index.include else "multicolumn indexes"
            raise NotSupportedError(f'access method "{method}" does not support {feature}')
    classes: list[OperatorClass | None] = []
    for column, kind in zip(index.columns, types, strict=True):
        found = find_class(method, column.operator_class, kind)
        if found is None and not _needs_no_class(method, kind):
            raise missing_class(method, column.operator_class, kind)
        if found is not None and found.check is not None:
            found.check(kind, dict(index.options))
        if found is not None and column.class_sql.endswith(")"):
            _check_parameters(method, column.class_sql.partition("(")[2][:-1])
        classes.append(found)
    return classes


def _check_parameters(method: str, parameters: str) -> None:
    """The only parameter of a class is the length of GiST's signatures, which an inverted index does not need."""
    length = re.fullmatch(r"siglen='?([0-9]{1,4})'?", parameters)
    if method != "gist" or length is None or not 1 <= int(length[1]) <= _MAX_SIGNATURE_BYTES:
        raise ProgrammingError(
            f"invalid operator class parameters: {parameters}",
            sqlstate=sqlstate.INVALID_PARAMETER_VALUE,
            hint=f"A GiST class takes siglen from 1 to {_MAX_SIGNATURE_BYTES}.",
        )


def _needs_no_class(method: str, kind: SqlType) -> bool:
    is_built_in = not isinstance(kind, RangeType) and not any(_is_from(manifest, kind) for manifest in manifests())
    is_built_in |= kind.name in _PLAIN_SCALARS
    return kind.has_order and (method in ORDERED_METHODS or (is_built_in and method in BUILT_IN_METHODS))


def missing_class(method: str, declared: str | None, kind: SqlType) -> ProgrammingError:
    """Return the error for a class that `find_class` has not found."""
    if declared is None:
        return ProgrammingError(
            f'data type {kind.name} has no default operator class for access method "{method}"',
            sqlstate=sqlstate.UNDEFINED_OBJECT,
            hint="You must specify an operator class for the index.",
        )
    if any((one.method, one.name) == (method, declared) for one in all_classes()):
        message = f'operator class "{declared}" does not accept data type {kind.name}'
        return ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)
    message = f'operator class "{declared}" does not exist for access method "{method}"'
    return ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
