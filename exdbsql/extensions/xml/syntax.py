"""Checks that XML is well-formed, and reads its declaration.

Expat opens an external entity or DTD only through a handler, and the parser here has none. Since version 2.4, it stops
when entities have multiplied a text a hundredfold, beyond the first 8 MiB.
"""

import re
from itertools import count
from pyexpat import ExpatError, ParserCreate, version_info
from typing import Final, NamedTuple

from exdbsql.schema.errors import DataError, NotSupportedError, value_too_large
from exdbsql.schema.threads.preemption import give_way, preempted

_MAX_ENTITIES: Final = 1000
"""Expat before 2.7 follows nested entities on the C stack."""
_CHUNK: Final = 2**20
_VALUE: Final = r"""\s*+=\s*+("[^"]*+"|'[^']*+')"""
_DECLARATION: Final = re.compile(
    rf"""<\?xml\s++version{_VALUE}(?:\s++encoding{_VALUE})?(?:\s++standalone\s*+=\s*+("yes"|'yes'|"no"|'no'))?\s*+\?>""",
    re.ASCII,
)
_DOCTYPE: Final = re.compile(r"(?>\s++|<!--.*?-->|<\?.*?\?>)*+<!DOCTYPE", re.ASCII | re.DOTALL)


class Declaration(NamedTuple):
    """The attributes of ``<?xml ...?>``. An absent one is empty."""

    version: str = ""
    encoding: str = ""
    standalone: str = ""

    def __str__(self) -> str:
        """It is printed without the encoding, and only if it says more than the defaults."""
        if self.version in ("", "1.0") and not self.standalone:
            return ""
        standalone = self.standalone and f' standalone="{self.standalone}"'
        return f'<?xml version="{self.version or "1.0"}"{standalone}?>'


def split(text: str) -> tuple[Declaration, str]:
    """The declaration, and the text after it."""
    found = _DECLARATION.match(text)
    return (
        (Declaration(*(one[1:-1] for one in found.groups(""))), text[found.end() :]) if found else (Declaration(), text)
    )


def check(text: str, is_document: bool) -> None:
    """Raise 2200M for a malformed document, and 2200N for malformed content. Every document is also content."""
    body, parser, entities = split(text)[1], ParserCreate(), count(1)
    if not is_document and not _DOCTYPE.match(body):
        text = f"<content>{body}</content>"

    def declare_entity(*_: object) -> None:
        if version_info < (2, 4):
            raise NotSupportedError("XML entity declarations need Expat 2.4 or later")
        if next(entities) > _MAX_ENTITIES:
            raise value_too_large(f"an XML document cannot declare more than {_MAX_ENTITIES} entities")

    parser.EntityDeclHandler = declare_entity
    try:
        for at in range(0, len(text), _CHUNK):
            if preempted:
                give_way()
            parser.Parse(text[at : at + _CHUNK], False)
        parser.Parse("", True)
    except (ExpatError, UnicodeEncodeError) as error:
        noun, state = ("document", "2200M") if is_document else ("content", "2200N")
        raise DataError(f"invalid XML {noun}", sqlstate=state, detail=str(error).partition(", column")[0]) from None
