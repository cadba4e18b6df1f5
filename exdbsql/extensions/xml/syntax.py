"""Checks that XML is well-formed, and reads its declaration.

Expat opens an external entity or DTD only through a handler, and the parser here has none. Its own limit on the
expansion of entities depends on its version. A lower limit applies first, so that all nodes accept the same values.
"""

import re
from collections.abc import Callable
from graphlib import CycleError, TopologicalSorter
from pyexpat import ExpatError, ParserCreate
from typing import Final, NamedTuple

from exdbsql.schema.errors import DataError, value_too_large
from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.memory.size_limits import OBJECT_BYTES, SMALL, check_memory
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

_MAX_ENTITIES: Final = 1000
"""Expat before 2.7 follows nested entities on the C stack."""
_MAX_EXPANSION_MIB: Final = 4
_REFERENCE: Final = re.compile("[&\ue000]([^&\ue000;]++);")
_CHUNK: Final = 2**15
"""Expat holds the GIL for a chunk, and an open element takes fifty times its text."""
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
    body = split(text)[1]
    if not is_document and not _DOCTYPE.match(body):
        text = f"<content>{body}</content>"
    try:
        if "<!ENTITY" in text:
            _check_entities(text)
        _parse(text)
    except (ExpatError, UnicodeEncodeError) as error:
        noun, state = ("document", "2200M") if is_document else ("content", "2200N")
        raise DataError(f"invalid XML {noun}", sqlstate=state, detail=str(error).partition(", column")[0]) from None


def _check_entities(text: str) -> None:
    """Compute how far the entities would expand, from a copy of the text in which no reference has its ampersand."""
    values: dict[str, str] = {}

    def declare(name: str, is_parameter: bool, value: str | None, *_: object) -> None:
        if not is_parameter:
            values[name] = value or ""
        if len(values) > _MAX_ENTITIES:
            raise value_too_large(f"an XML document cannot declare more than {_MAX_ENTITIES} entities")

    _parse(substituted(re.compile("&(?!#)"), "\ue000", text), declare)
    used = {name: [one[1] for one in yielding(_REFERENCE.finditer(value))] for name, value in values.items()}
    sizes: dict[str, int] = {}
    try:
        for name in filter(values.__contains__, TopologicalSorter(used).static_order()):
            sizes[name] = len(values[name].encode()) + sum(sizes.get(one, 0) for one in yielding(used[name]))
    except CycleError:
        raise ExpatError("recursive entity reference") from None
    if sum(sizes.get(one[1], 0) for one in yielding(_REFERENCE.finditer(text))) > _MAX_EXPANSION_MIB << 20:
        raise ExpatError(f"entities expand to more than {_MAX_EXPANSION_MIB} MiB")


def _parse(text: str, declare_entity: Callable[..., None] | None = None) -> None:
    parser = ParserCreate()
    parser.EntityDeclHandler = declare_entity
    attributes = 0
    for at in range(0, len(text), _CHUNK):
        if preempted:
            give_way()
        chunk = text[at : at + _CHUNK]
        if len(text) > SMALL:  # Expat reads all attributes of a tag at once.
            attributes = chunk.count("=") + (0 if "<" in chunk else attributes)
            check_memory(attributes * OBJECT_BYTES)
        parser.Parse(chunk, False)
    parser.Parse("", True)
