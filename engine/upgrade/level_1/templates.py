"""The templates of ``to_char``, ``to_date`` and ``to_number`` as level 1 reads them."""

import re
from decimal import Decimal
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.memory.caches import text_cache

_FIELDS: Final = (
    *("HH24", "HH12", "HH", "MI", "SSSSS", "SSSS", "SS", "MS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6"),
    *("A.M.", "P.M.", "a.m.", "p.m.", "AM", "PM", "am", "pm"),
    *("Y,YYY", "YYYY", "YYY", "YY", "Y", "IYYY", "IYY", "IY", "I"),
    *("MONTH", "Month", "month", "MON", "Mon", "mon", "MM", "DAY", "Day", "day", "DY", "Dy", "dy", "DDD", "DD", "D"),
    *("IDDD", "ID", "IW", "WW", "W", "CC", "J", "Q", "RM", "rm", "TZH", "TZM", "TZ", "tz", "OF"),
    *("B.C.", "A.D.", "BC", "AD", "bc", "ad"),
)
_PIECE: Final = re.compile(
    r'"((?:[^"\\]|\\.)*)"|(FM|fm|TM|FX|fx)|('
    + "|".join(re.escape(f) for f in sorted(_FIELDS, key=len, reverse=True))
    + r")(TH|th|SP)?|([A-Za-z]+)|(.)",
    re.DOTALL,
)
_ANY_CASE: Final = {
    f.lower(): f for f in _FIELDS if f.upper() == f and f not in ("AM", "PM", "A.M.", "P.M.", "RM", "TZ")
}
_KEEPS_CASE: Final = frozenset({"month", "mon", "day", "dy", "rm", "tz"})


@text_cache(256)
def template_pieces(text: str) -> tuple[tuple[str, str, bool, str], ...]:
    """Pieces: (kind, text, fill mode, suffix); kind is ``field`` or ``text``."""
    pieces: list[tuple[str, str, bool, str]] = []
    fill, at = False, 0
    while at < len(text):
        found = _PIECE.match(_in_known_case(text, at), 0)
        assert found is not None
        literal, modifier, field, suffix, word, other = found.groups()
        if literal is not None:
            pieces.append(("text", literal.replace('\\"', '"'), False, ""))
        elif modifier is not None:
            if modifier.upper() != "FM":
                raise NotSupportedError(f"the modifier {modifier} in a template is not supported")
            fill = True
        elif field is not None:
            if suffix == "SP":
                raise NotSupportedError("the suffix SP in a template is not supported")
            pieces.append(("field", field, fill, suffix or ""))
            fill = False
        elif word is not None and word[0] == "T":
            pieces.append(("text", "T", False, ""))
            at += 1
            continue
        elif word is not None:
            raise NotSupportedError(f'the field "{word}" in a template is not supported')
        else:
            pieces.append(("text", other, False, ""))
        at += found.end()
    return tuple(pieces)


def _in_known_case(text: str, at: int) -> str:
    """The rest of the template, with a field of other case at its beginning spelled as the table has it."""
    rest = text[at:]
    for length in range(min(5, len(rest)), 0, -1):
        word = rest[:length]
        if word in _FIELDS:
            return rest
        if word.lower() in _ANY_CASE and word.lower() not in _KEEPS_CASE:
            return _ANY_CASE[word.lower()] + rest[length:]
    return rest


def to_number(text: str, template: str) -> Decimal:
    """``to_number``: the digits, sign and point of the text; the template says where groups are."""
    groups = bool(re.search("[,G]", template, re.IGNORECASE))
    shown = text.strip()
    negative = shown.startswith(("-", "<")) or (
        shown.endswith("-") and bool(re.search("MI|S", template, re.IGNORECASE))
    )
    places = len(re.findall("[09]", re.split("[.D]", template, flags=re.IGNORECASE)[0]))
    wanted = re.sub(r"[^\d.]", "", shown.replace(",", "") if groups else shown.split(",")[0])
    whole, point, fraction = wanted.partition(".")
    decimals = len(re.findall("[09]", "".join(re.split("[.D]", template, flags=re.IGNORECASE)[1:])))
    whole = whole[:places]
    if not whole and not fraction:
        raise DataError(
            f'invalid input syntax for type numeric: "{text}"', sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION
        )
    number = Decimal(f"{whole or '0'}{point and decimals and '.' or ''}{fraction[:decimals]}")
    return -number if negative else number
