"""Sort keys and case conversion for ICU collations. The system's ICU library is loaded on first use."""

import ctypes
import re
import sys
from collections.abc import Callable
from ctypes import POINTER, c_char_p, c_int32, c_void_p
from functools import cache, partial
from typing import Any, Final

from exdbsql.engine.query.library.similar_patterns import like_escape
from exdbsql.engine.query.runtime.text import like_matcher
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.files.loads import cached_load, exposing_shortage
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.sqlstate import UNDEFINED_OBJECT
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.collations import ICU_SUFFIX, extensions_of, is_nondeterministic
from exdbsql.schema.versioning.outside_data import icu_libraries

_UTF16: Final = "utf-16-le" if sys.byteorder == "little" else "utf-16-be"
_DOTLESS_I: Final = ("tr-", "az-", "tr_", "az_", "tr ", "az ")
MISSING_CASE_RULES: Final = {"lower": ("lt",), "upper": ("el", "lt"), "initcap": ("az", "el", "lt", "tr")}
"""The languages whose own rules each function lacks."""


@cached_load
def _library() -> tuple[ctypes.CDLL, str]:
    """Return the library and the version suffix of its symbols."""
    for path in icu_libraries():
        with exposing_shortage():
            library = ctypes.CDLL(path)
        for suffix in ("", *(f"_{version}" for version in range(53, 200))):
            if hasattr(library, f"ucol_open{suffix}"):
                return library, suffix
    raise NotSupportedError("ICU collations need the ICU library", hint="Install libicu on this node.")


@cache
def _function(name: str, result: Any, *arguments: Any) -> Any:
    library, suffix = _library()
    return ctypes.PYFUNCTYPE(result, *arguments)((name + suffix, library))


@cache
def collator(collation: str) -> int:
    """Return the address of a collator, which stays open. Raises 42704 if ICU does not know the locale."""
    own, is_user_defined, _ = collation.rpartition(" ")
    locale = (own if is_user_defined else collation.removesuffix(ICU_SUFFIX).replace("-", "_")).encode()
    known = map(_function("uloc_getAvailable", c_char_p, c_int32), range(_function("uloc_countAvailable", c_int32)()))
    if is_user_defined or locale == b"und" or locale in known:
        address: int | None = _function("ucol_open", c_void_p, c_char_p, POINTER(c_int32))(locale, c_int32())
        if address is not None:
            return address
    raise ProgrammingError(f'collation "{collation}" does not exist', sqlstate=UNDEFINED_OBJECT)


def collation_key(value: Any, collation: str) -> Any:
    """Map a text, or the elements of an array, to a text whose code point order is the order of the collation.

    The key ends with a zero and the original text. This breaks ties as PostgreSQL does and makes the key reversible.
    A nondeterministic collation has no such ending.
    """
    if not isinstance(value, str):
        return None if value is None else value.map(partial(collation_key, collation=collation))
    return _sort_key(value.rstrip(" ") if _pads(collation) else value, collation)


@cache
def _pads(collation: str) -> bool:
    return "pad" in extensions_of(collation)


def _sort_key(value: str, collation: str) -> str:
    write = _function("ucol_getSortKey", c_int32, c_void_p, c_char_p, c_int32, c_char_p, c_int32)
    units = value.encode(_UTF16, "surrogatepass")
    size = 2 * len(units) + 16
    while True:
        key = ctypes.create_string_buffer(size)
        size = write(collator(collation), units, len(units) // 2, key, size)
        if size <= len(key):
            return key.value.decode("latin-1") + ("" if is_nondeterministic(collation) else f"\0{value}")


class _Key(str):
    """A key of a nondeterministic collation, with the text that it stands for."""

    __slots__ = ("value",)
    value: str


def reversible_key(value: Any, collation: str) -> Any:
    """Like `collation_key`, but `collation_value` accepts the result for any collation."""
    if value is None or not is_nondeterministic(collation):
        return collation_key(value, collation)
    if not isinstance(value, str):
        return value.map(partial(reversible_key, collation=collation))
    key = _Key(collation_key(value, collation))
    key.value = value
    return key


def collation_value(key: Any, collation: str) -> Any:
    """Invert `reversible_key`."""
    if not isinstance(key, str):
        return None if key is None else key.map(partial(collation_value, collation=collation))
    return key.value if isinstance(key, _Key) else key.partition("\0")[2]


def collation_sorted(values: list[Any], collation: str, descending: bool) -> list[Any]:
    """Sort the input of an aggregate, which is a list of values or of argument tuples. A NULL keeps its position.

    Of the values that are equal in a nondeterministic collation, only the first remains.
    """

    def key(item: Any) -> Any:
        return collation_key(item[0] if type(item) is tuple else item, collation)

    if is_nondeterministic(collation):
        distinct: dict[Any, Any] = {}
        for item in yielding(values):
            distinct.setdefault((key(item), item[1:] if type(item) is tuple else ()), item)
        values = list(distinct.values())
    ordered = iter(sorted((item for item in yielding(values) if item is not None), key=key, reverse=descending))
    return [None if item is None else next(ordered) for item in yielding(values)]


class _Representatives(dict[int, str]):
    """A table for `str.translate`, which maps all characters that a collation finds equal to the same one."""

    def __init__(self, collation: str) -> None:
        self._collation = collation
        self._by_key: dict[str, str] = {}

    def __missing__(self, code: int) -> str:
        return self.setdefault(code, self._by_key.setdefault(_sort_key(chr(code), self._collation), chr(code)))


_representatives: Final = cache(_Representatives)


@text_cache(512)
def _like_matcher(pattern: str, escape: str, collation: str) -> Callable[[str], Any]:
    table = _representatives(collation)

    def literal(found: re.Match[str]) -> str:
        character = found[0][-1].translate(table)
        return "\\" * (character in "%_\\") + character

    check_parsing(pattern)
    matches = like_matcher(re.sub(r"(?s)\\.|[^%_\\]", literal, like_escape(pattern, escape)), "\\", False)
    return lambda text: matches(text.translate(table))


def collation_like(collation: str, text: str, pattern: str, escape: str = "\\") -> bool:
    """``text LIKE pattern``, where a character of the pattern matches each one that the collation finds equal."""
    return bool(_like_matcher(pattern, escape, collation)(text))


def require_case_rules(function: str, collation: str | None) -> None:
    """Raise 0A000 if a function of case would ignore the rules of a collation's language."""
    if collation and (language := re.split("[-_ ]", collation)[0]) in MISSING_CASE_RULES[function]:
        message = f'{function} is not supported under a collation of the language "{language}"'
        raise NotSupportedError(message, hint='Add COLLATE "default" to the argument.')


def collation_lower(text: Any, collation: str) -> Any:
    """Apply Unicode's full lowercase mapping to a text or an array. It needs no library, so definitions can use it."""
    if not isinstance(text, str):
        return None if text is None else text.map(partial(collation_lower, collation=collation))
    return (text.replace("I", "ı").replace("İ", "i") if collation.startswith(_DOTLESS_I) else text).lower()


def collation_upper(text: str, collation: str) -> str:
    """Apply Unicode's full uppercase mapping."""
    return (text.replace("i", "İ") if collation.startswith(_DOTLESS_I) else text).upper()
