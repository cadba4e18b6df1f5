"""Parses the templates of ``to_char``, ``to_date`` and ``to_timestamp`` (PostgreSQL's manual, section 9.8).

Text that is not a field is literal. Names are English, so the modifier ``TM`` only removes their padding.
"""

import re
from typing import Final

from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import check_pieces
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.versioning.overrides import overridable

type Piece = tuple[str, str, bool, str]
"""The kind (``field`` or ``text``), the text, whether the field has no padding, and its ordinal suffix."""

ROMAN_MONTHS: Final = ("I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII")
_NAMES: Final = ("MONTH", "MON", "DAY", "DY")
_WORDS: Final = (*_NAMES, "AM", "PM", "A.M.", "P.M.", "AD", "BC", "A.D.", "B.C.", "RM", "TZ")
"""The fields whose output takes the case of the template."""
_OTHERS: Final = (
    *("HH24", "HH12", "HH", "MI", "SSSSS", "SSSS", "SS", "MS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6"),
    *("Y,YYY", "YYYY", "YYY", "YY", "Y", "IYYY", "IYY", "IY", "I", "MM", "DDD", "DD", "D", "IDDD", "ID", "IW", "WW"),
    *("W", "CC", "J", "Q", "TZH", "TZM", "OF", "FX"),
)
_FIELDS: Final = {
    **{word: word for word in (*_WORDS, *map(str.lower, _WORDS), *map(str.title, _NAMES))},
    **{spelling: field for field in _OTHERS for spelling in (field, field.lower())},
}
_PIECE: Final = re.compile(
    rf"""(?>(?P<modifier>FM|fm|TM|tm)?)
    (?: (?P<field>{"|".join(map(re.escape, sorted(_FIELDS, key=len, reverse=True)))}) (?:(?P<suffix>TH|th)|SP)?
      | "(?P<quoted>(?>\\.|[^"])*+)"?
      | (?:\\(?="))? (?P<character>.)
      | \Z )""",
    re.VERBOSE | re.DOTALL,
)


@overridable
def template_pieces(template: str) -> tuple[Piece, ...]:
    """The fields and the literal text of a template."""
    return _pieces(template)


@text_cache(256)
def _pieces(template: str) -> tuple[Piece, ...]:
    check_pieces(template, "\\")
    pieces: list[Piece] = []
    for found in yielding(_PIECE.finditer(template)):
        if field := found["field"]:
            modifier = (found["modifier"] or "").upper()
            fill = modifier == "FM" or (modifier == "TM" and field.upper() in _NAMES)
            pieces.append(("field", _FIELDS[field], fill, found["suffix"] or ""))
        elif text := found["character"] or re.sub(r"(?s)\\(.)", r"\1", found["quoted"] or ""):
            pieces.append(("text", text, False, ""))
    return tuple(pieces)
