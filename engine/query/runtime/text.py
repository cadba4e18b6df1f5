"""String functions such as LIKE and substring. Character positions start at 1."""

import hashlib
import re
from collections.abc import Callable
from typing import Any, AnyStr, Final

from exdbsql.engine.query.runtime.letter_case import C_LOCALE, ascii_lower, lower_case, upper_case
from exdbsql.schema.errors import DataError, invalid_argument, value_too_large
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.memory.size_limits import (
    SMALL,
    byte_length,
    check_parsing,
    check_pieces,
    check_size,
    check_width,
    checked_join,
)
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.text_types import utf8

_MAX_STEPS: Final = 2**22
"""The number of character comparisons allowed in one call into C."""
_SPACED_LETTER: Final = r"[^\W\d_\u0e00-\u0eff\u3040-\u9fff]"
"""A letter, except in the scripts that write no spaces between words."""
_ICU_WORD: Final = (
    rf"(?:{_SPACED_LETTER}|\d)(?>{_SPACED_LETTER}|[\d_\xad\u0300-\u036f]|(?<=[^\W\d_])['\u2019.\xb7](?={_SPACED_LETTER})"
    r"|(?<=\d)['\u2019.,;](?=\d))*+"
)


@text_cache(512)
def like_matcher(pattern: str, escape: str, ignore_case: bool) -> Callable[[str], Any]:
    """A function that tells whether a text matches a LIKE pattern, in time that grows no faster than text times pattern.

    What stands between two percent signs is taken where it first fits: no later place could be better, so none is tried.
    """
    if ignore_case:
        lower = ascii_lower if pattern.startswith(C_LOCALE) else lower_case
        pattern = pattern.removeprefix(C_LOCALE)
        if escape:  # the escape character keeps its case
            escaped = re.compile(rf"{re.escape(escape)}(.?)|\\", re.DOTALL)
            pattern = substituted(escaped, lambda m: "\\" + m[m.lastindex or 0], pattern)
        matches = like_matcher(lower(pattern), escape and "\\", False)

        if not pattern.isascii():
            return lambda text: matches(lower(text))
        return lambda text: matches(text.lower() if text.isascii() else lower(text))
    if "_" not in pattern and (not escape or escape not in pattern):
        check_pieces(pattern, "%")
        return _simple_matcher(pattern) or _matcher_of_parts(pattern.split("%"))
    return regex_matcher(pattern, escape, re.DOTALL)


def regex_matcher(pattern: str, escape: str, flags: int) -> Callable[[str], bool]:
    check_parsing(pattern)
    parts = _between_percents(pattern, escape)
    if len(parts) == 1:
        find = re.compile(parts[0], flags).fullmatch
    elif len(parts) == 3 and not parts[0] and not parts[2]:
        find = re.compile(parts[1], flags).search
    else:
        between = "".join(f"(?>.*?{part})" for part in parts[1:-1] if part)  # (?>...) gives nothing back
        find = re.compile(parts[0] + between + (rf".*{parts[-1]}\Z" if parts[-1] else ""), flags).match
    short = _MAX_STEPS // (len(pattern) + 1)
    return lambda text: find(text) is not None if len(text) <= short else _matches_long_text(text, parts, flags)


def _matches_long_text(text: str, parts: list[str], flags: int) -> bool:
    """LIKE as a series of bounded searches, between which the statement can be cancelled."""
    if len(parts) == 1:
        return re.fullmatch(parts[0], text, flags) is not None
    first, *middle, last = parts
    found = re.match(first, text, flags)
    for part in filter(None, middle):
        if found is None:
            return False
        search, width = re.compile(part, flags).search, _width(part)
        step = _MAX_STEPS // width + 1
        searches = (search(text, at, at + step + width) for at in range(found.end(), len(text), step) if give_way())
        found = next(filter(None, searches), None)
    tail = len(text) - _width(last)
    return found is not None and found.end() <= tail and re.compile(last, flags).match(text, tail) is not None


def _width(part: str) -> int:
    """The number of characters that a result of `_between_percents` matches."""
    return len(part) - part.count("\\") + part.count("\\\\")


def _between_percents(pattern: str, escape: str) -> list[str]:
    """A regular expression for what stands before, between and behind the percent signs; each is of a fixed length."""
    parts = [""]
    i = 0
    while i < len(pattern):
        if preempted:
            give_way()
        c = pattern[i]
        if escape and c == escape:
            i += 1
            if i == len(pattern):
                raise DataError("LIKE pattern must not end with escape character", sqlstate="22025")
            parts[-1] += re.escape(pattern[i])
        elif c == "%":
            parts.append("")
        else:
            parts[-1] += "." if c == "_" else re.escape(c)
        i += 1
    return parts


def _simple_matcher(pattern: str) -> Callable[[str], bool] | None:
    """Prefix, suffix, infix and equality need one test."""
    core = pattern.strip("%")
    if "%" in core or (not core and "%" in pattern):
        return None
    starts, ends = pattern.startswith("%"), pattern.endswith("%")
    if starts and ends:
        return lambda text: core in text
    if starts:
        return lambda text: text.endswith(core)
    if ends:
        return lambda text: text.startswith(core)
    return lambda text: text == core


def _matcher_of_parts(parts: list[str]) -> Callable[[str], bool]:
    """A matcher for what stands before, between and behind the percent signs, of which there is one at least."""
    first, *middle, last = parts
    middle = [part for part in middle if part]
    if len(middle) == 2 and not first and not last:
        return _matcher_of_two(*middle)

    def matches(text: str) -> bool:
        if not text.startswith(first):
            return False
        at = len(first)
        for part in middle:
            at = text.find(part, at) + len(part)
            if at < len(part):
                return False
        return len(text) - at >= len(last) and text.endswith(last)

    return matches


def _matcher_of_two(one: str, other: str) -> Callable[[str], bool]:
    """A matcher for ``%one%other%``. Most texts have neither, and ``in`` says so in half the time of a search for the place."""
    width = len(one)
    return lambda text: one in text and text.find(other, text.find(one) + width) >= 0


def like(text: str, pattern: str, escape: str = "\\") -> bool:
    """``text LIKE pattern``."""
    return bool(like_matcher(pattern, escape, False)(text))


def ilike(text: str, pattern: str, escape: str = "\\") -> bool:
    """``text ILIKE pattern``."""
    return bool(like_matcher(pattern, escape, True)(text))


def check_escape(escape: str) -> str:
    """`escape` if it is one character or empty."""
    if len(escape) > 1:
        raise DataError("invalid escape string", sqlstate="22019", hint="it must be empty or one character")
    return escape


def substring[AnyStr: (bytes, str)](text: AnyStr, start: int, length: int | None = None) -> AnyStr:
    """Characters or bytes from `start` (1 is the first); a start below 1 uses up length."""
    if length is None:
        return text[max(0, start - 1) :]
    if length < 0:
        raise DataError("negative substring length not allowed", sqlstate="22011")
    return text[max(0, start - 1) : max(0, start - 1 + length)]


class _NegativeLength:
    """In the place of a slice's end: an error for whoever takes the part."""

    def __index__(self) -> int:
        raise DataError("negative substring length not allowed", sqlstate="22011")


def text_part(start: int, length: int) -> slice:
    """The slice that `substring` takes of each text."""
    return slice(max(0, start - 1), _NegativeLength() if length < 0 else max(0, start - 1 + length))


def left_part(text: str, n: int) -> str:
    """The first n characters; all but the last |n| of a negative n."""
    return text[:n]


def right_part(text: str, n: int) -> str:
    """The last n characters; all but the first |n| of a negative n."""
    return text[-n:] if n != 0 else ""


def pad_left(text: str, length: int, fill: str = " ") -> str:
    """`text` filled on the left to `length` characters, or cut on the right."""
    missing = length - len(text)
    if missing <= 0 or not fill:
        return text[: max(0, length)]
    if length > SMALL:
        check_width(length, (text, fill))
    return repeat(fill, missing // len(fill) + 1)[:missing] + text


def pad_right(text: str, length: int, fill: str = " ") -> str:
    """`text` filled on the right to `length` characters, or cut."""
    missing = length - len(text)
    if missing <= 0 or not fill:
        return text[: max(0, length)]
    if length > SMALL:
        check_width(length, (text, fill))
    return text + repeat(fill, missing // len(fill) + 1)[:missing]


def repeat(text: str, n: int) -> str:
    """`text` n times."""
    if len(text) * n > SMALL:
        check_size(byte_length(text) * n)
        check_width(len(text) * n, (text,))
    return text * max(0, n)


def concatenated[AnyStr: (bytes, str)](left: AnyStr, right: AnyStr) -> AnyStr:
    """``left || right``."""
    if len(left) + len(right) > SMALL:
        check_size(byte_length(left) + byte_length(right))
        if isinstance(left, str):
            check_width(len(left) + len(right), (left, right))
    return left + right


def trimmed[AnyStr: (bytes, str)](text: AnyStr, characters: AnyStr, left: bool = True, right: bool = True) -> AnyStr:
    """`text` without `characters` at its ends, in linear time."""
    if len(text) * len(characters) <= _MAX_STEPS:
        return (
            text.strip(characters) if left and right else text.lstrip(characters) if left else text.rstrip(characters)
        )
    unwanted = set(characters)
    start, end = 0, len(text)
    while left and start < end and text[start] in unwanted:
        if preempted:
            give_way()
        start += 1
    while right and start < end and text[end - 1] in unwanted:
        if preempted:
            give_way()
        end -= 1
    return text[start:end]


def replace(text: str, old: str, new: str) -> str:
    """Every occurrence of `old` replaced."""
    if len(text) * len(new) > SMALL and old:
        count = text.count(old)
        check_size(byte_length(text) + count * (byte_length(new) - byte_length(old)))
        check_width(len(text) + count * (len(new) - len(old)), (text, new if count else ""))
    return text.replace(old, new) if old else text


def split_part(text: str, delimiter: str, n: int) -> str:
    """The n-th field; from the end where n is negative."""
    if n == 0:
        raise invalid_argument("field position must not be zero")
    if len(text) > SMALL and delimiter:
        return _field(text, delimiter, n - 1 if n > 0 else text.count(delimiter) + 1 + n)
    parts = text.split(delimiter) if delimiter else [text]
    i = n - 1 if n > 0 else len(parts) + n
    return parts[i] if 0 <= i < len(parts) else ""


def initcap(text: str) -> str:
    """The first letter of each word in upper case, the others in lower case."""
    return re.sub(r"[^\W_]+", _capitalized, text)


def ascii_initcap(text: str) -> str:
    """`initcap` in the locale C, where any character outside ASCII ends a word."""
    return re.sub("[0-9A-Za-z]+", _capitalized, text)


def icu_initcap(text: str, is_dutch: bool) -> str:
    """`initcap` under an ICU collation. It has the full mappings of case, and the words of Unicode's annex 29."""

    def titled(word: re.Match[str]) -> str:
        if preempted:
            give_way()
        first, lower = word[0][0], word[0].lower()
        return "IJ" + lower[2:] if is_dutch and lower[:2] == "ij" else first.title() + lower[len(first.lower()) :]

    return re.sub(_ICU_WORD, titled, text)


def _capitalized(word: re.Match[str]) -> str:
    if preempted:
        give_way()
    return upper_case(word[0][0]) + lower_case(word[0][1:])


def _field(text: str, delimiter: str, index: int) -> str:
    """The field at `index`, from 0, without a list of all fields."""
    if index < 0:
        return ""
    start = 0
    for _ in yielding(range(index)):
        found = text.find(delimiter, start)
        if found < 0:
            return ""
        start = found + len(delimiter)
    end = text.find(delimiter, start)
    return text[start:] if end < 0 else text[start:end]


def translate(text: str, old: str, new: str) -> str:
    """Characters of `old` replaced by those of `new` at the same place, or removed."""
    table: dict[int, str | None] = {}
    for i, c in enumerate(yielding(old)):
        table.setdefault(ord(c), new[i] if i < len(new) else None)
    if len(text) > SMALL:
        return checked_join(
            "", (text[at : at + SMALL].translate(table) for at in range(0, len(text), SMALL) if give_way())
        )
    return text.translate(table)


def ascii_code(text: str) -> int:
    """Code point of the first character; 0 of an empty text."""
    return ord(text[0]) if text else 0


def character(code: int) -> str:
    """The character with a code point."""
    if code < 0:
        raise invalid_argument("character number must be positive")
    if not 0 < code < 0x110000 or 0xD800 <= code < 0xE000:
        raise value_too_large(f"requested character not valid: {code}")
    return chr(code)


def md5_hex(text: str) -> str:
    """MD5 of the UTF-8 form, in hexadecimal."""
    return hashlib.md5(utf8(text), usedforsecurity=False).hexdigest()


def concat(*parts: str | None) -> str:
    """All parts that are not NULL."""
    result = ""
    for part in parts:
        if part:
            if len(part) > SMALL:
                return checked_join("", filter(None, parts))
            result += part
    return result


def concat_ws(separator: str | None, *parts: str | None) -> str | None:
    """All parts that are not NULL, with a separator between them."""
    return None if separator is None else checked_join(separator, [p for p in parts if p is not None])


def overlay(text: str, new: str, start: int, length: int | None = None) -> str:
    """`text` with the part from `start` replaced by `new`."""
    if start <= 0:
        raise DataError("negative substring length not allowed", sqlstate="22011")
    n = len(new) if length is None else length
    return checked_join("", (text[: start - 1], new, text[max(0, start - 1 + n) :]))


def greatest(*values: Any) -> Any:
    """The largest that is not NULL."""
    present = [v for v in values if v is not None]
    return max(present) if present else None


def least(*values: Any) -> Any:
    """The smallest that is not NULL."""
    present = [v for v in values if v is not None]
    return min(present) if present else None
