"""The types tsvector, tsquery, regconfig and regdictionary."""

from collections.abc import Callable
from struct import Struct
from typing import Any, Final

from exdbsql.extensions.text_search.configurations import Configuration, Dictionary, SearchObject
from exdbsql.extensions.text_search.query_syntax import parse_query
from exdbsql.extensions.text_search.tsquery import TsQuery
from exdbsql.extensions.text_search.tsvector import TsVector
from exdbsql.schema.types.registry import BinaryForm, Size, TypeDefinition
from exdbsql.schema.types.value_size import slots_size
from exdbsql.schema.values.conversion import Conversions, mismatch

_OID: Final = Struct("!I")


def _definition(
    name: str,
    oids: tuple[int, int],
    layout: str,
    size: Size,
    value_class: type,
    parse: Callable[[Any], Any],
    binary: BinaryForm,
) -> TypeDefinition:
    is_reference = issubclass(value_class, SearchObject)

    def coerce(value: Any) -> Any:
        if value is None or isinstance(value, value_class):
            return value
        if isinstance(value, str) or (is_reference and type(value) is int):
            return parse(value)
        raise mismatch(name, value)

    conversions = Conversions(None, None, coerce, parse, str)
    length = _OID.size if is_reference else -1
    return TypeDefinition(name, name, *oids, length, layout, size, lambda _: conversions, (name,), binary=binary)


def _reference(name: str, oids: tuple[int, int], value_class: type[SearchObject]) -> TypeDefinition:
    binary = BinaryForm(lambda value: _OID.pack(value.oid), lambda data: value_class.stored(_OID.unpack(data)[0]))
    return _definition(name, oids, "Nip", 0, value_class, value_class.find, binary)


def _document(name: str, oids: tuple[int, int], layout: str, size: Size, kind: Any, parse: Any) -> TypeDefinition:
    return _definition(name, oids, layout, size, kind, parse, BinaryForm(kind.to_bytes, kind.from_bytes, has_text=True))


TYPES: Final = (
    _document("tsvector", (3614, 3643), "Uix", slots_size("words", "places"), TsVector, TsVector.parse),
    _document("tsquery", (3615, 3645), "Uip", slots_size("nodes"), TsQuery, parse_query),
    _reference("regconfig", (3734, 3735), Configuration),
    _reference("regdictionary", (3769, 3770), Dictionary),
)
