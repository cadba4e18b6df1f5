"""The values of xml, and their text and binary formats. A value keeps the text of its input."""

from dataclasses import dataclass
from typing import Final

from exdbsql.extensions.xml.syntax import check, split
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.types.value_size import slots_size
from exdbsql.schema.values import date_style
from exdbsql.schema.values.conversion import text_input
from exdbsql.schema.values.typed_value import Unordered

NAME: Final = "xml"


@dataclass(frozen=True, slots=True)
class Xml(Unordered):
    """Well-formed content. A cast to text gives `text`, whereas output rewrites the declaration."""

    text: str

    type_name = NAME

    def __str__(self) -> str:
        declaration, body = split(self.text)
        return f"{declaration}{body}" if str(declaration) else body.removeprefix("\n")


def _parse(text: str) -> Xml:
    check(text, date_style.current.get().needs_xml_document)
    return Xml(text)


def _encode(value: Xml, encoding: str | None = None) -> bytes:
    """Only the PostgreSQL protocol and COPY give an `encoding`. XML without a declared encoding is in UTF-8."""
    return (str(value) if encoding else value.text).encode()


def _decode(data: bytes, encoding: str | None = None) -> Xml:
    """A stored value is not checked again."""
    if encoding is None:
        return Xml(data.decode())
    declared = split(data.decode("latin-1"))[0].encoding
    try:
        return _parse(data.decode(declared or "utf-8"))
    except LookupError:
        raise invalid_argument(f'invalid encoding name "{declared}"') from None


_CONVERSIONS: Final = text_input(NAME, _parse)
TYPES: Final = (
    TypeDefinition(
        NAME, NAME, 142, 143, -1, "Uix", slots_size("text"), lambda _: _CONVERSIONS, (NAME,),
        binary=BinaryForm(_encode, _decode, has_text=True), io_prefix="xml_", has_order=False,
    ),
)  # fmt: skip
