"""The types that only the system catalogs have values of. Each behaves as an ordinary type unless code asks for its alias."""

from typing import Final

from exdbsql.schema.types.sql_types import INTEGER, OID, REGTYPE, SMALLINT, SqlType, array_of


class CatalogType(SqlType):
    """A type that equals `base`. Clients know it by `alias` and `oid`."""

    alias: str
    oid: int
    base: SqlType

    def __init__(self, alias: str, oid: int, base: SqlType) -> None:
        super().__init__(base.name, element=base.element)
        vars(self).update(alias=alias, oid=oid, base=base)
        if alias.endswith("vector"):
            object.__setattr__(self, "format", lambda values: " ".join(map(str, values)))

    def __eq__(self, other: object) -> bool:
        return self.base == other

    def __hash__(self) -> int:
        return hash(self.base)


def is_vector(t: SqlType | None) -> bool:
    """Whether this is int2vector, oidvector or an array cast from one. Their subscripts start at 0."""
    return isinstance(t, CatalogType) and t.is_array and t.alias not in ("record", "anyarray")


INT2VECTOR: Final = CatalogType("int2vector", 22, array_of(SMALLINT))
OIDVECTOR: Final = CatalogType("oidvector", 30, array_of(OID))
INT2_FROM_ZERO: Final = CatalogType("smallint[]", 1005, array_of(SMALLINT))
OID_FROM_ZERO: Final = CatalogType("oid[]", 1028, array_of(OID))
REGTYPE_FROM_ZERO: Final = CatalogType("regtype[]", 2211, array_of(REGTYPE))
NUMBERED_ELEMENT: Final = CatalogType("record", 1007, array_of(INTEGER))
"""A result of ``_pg_expandarray``. The field x is the element and n is its position."""


def cast_result(source: SqlType, target: SqlType) -> SqlType:
    """The type of a cast. An array keeps the subscripts of the vector that it is cast from."""
    if is_vector(source) and not is_vector(target):
        return next((one for one in (INT2_FROM_ZERO, OID_FROM_ZERO, REGTYPE_FROM_ZERO) if one == target), target)
    return target
