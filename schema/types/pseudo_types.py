"""The types that only routines declare, and the canonical text of a routine's types.

Their names are not reserved: a user-defined type or a table of the same name takes precedence.
"""

from collections.abc import Mapping
from functools import cache
from typing import Final

from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import RECORD, SqlType
from exdbsql.schema.types.type_names import is_built_in, parse_declared_type, read_declared_type
from exdbsql.schema.types.utility_reader import UtilityReader

VOID: Final = SqlType("void")
"""Its only value is the empty string."""
TRIGGER: Final = SqlType("trigger")
EVENT_TRIGGER: Final = SqlType("event_trigger")
POLYMORPHIC: Final = {
    name: SqlType(name)
    for name in (
        *("anyelement", "anyarray", "anynonarray", "anyenum", "anyrange", "anymultirange"),
        *("anycompatible", "anycompatiblearray", "anycompatiblenonarray"),
        *("anycompatiblerange", "anycompatiblemultirange"),
    )
}
_PSEUDO_TYPES: Final = POLYMORPHIC | {
    t.name: t for t in (VOID, TRIGGER, EVENT_TRIGGER, RECORD, SqlType("cstring"), SqlType("internal"))
}


def is_polymorphic(t: SqlType) -> bool:
    """Whether a type stands for the type of an argument."""
    return POLYMORPHIC.get(t.name) == t


def is_pseudo(t: SqlType) -> bool:
    """Whether no column can have this type."""
    element = t.element or t
    is_own = element.is_enum or element.is_composite or isinstance(element, Domain | RangeType)
    return not is_own and TYPES.by_name[element.name].is_pseudo


def read_routine_type(reader: UtilityReader) -> SqlType:
    """Like `read_declared_type`, but the name may also be that of a pseudo-type. Modifiers are kept."""
    return read_declared_type(reader, _PSEUDO_TYPES)


def parse_routine_type(text: str, types: Mapping[str, SqlType]) -> SqlType:
    """Parse a routine's type. `types` is `Names.types`. A domain is not replaced by its base type."""
    return _built_in_type(text) if is_built_in(text) else _parsed(text, types)


@cache
def _built_in_type(name: str) -> SqlType:
    return _parsed(name, {})


def _parsed(text: str, types: Mapping[str, SqlType]) -> SqlType:
    return parse_declared_type(text, types, _PSEUDO_TYPES).unconstrained
