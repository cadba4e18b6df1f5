"""The values and limits of level 0."""

import math
import re
import unicodedata
from decimal import Decimal
from typing import Any

from exdbsql.engine.query.library import text_values
from exdbsql.engine.query.parser import lexical
from exdbsql.engine.query.runtime import text as matching
from exdbsql.engine.upgrade.level_1.regexps import expression
from exdbsql.engine.upgrade.replacements import LEVEL_0, AnyFunction
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.types import datetime_types, number_types
from exdbsql.schema.values import float_digits, time_zones
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.numbers import parse_json_number


@text_cache(512)
def _case_insensitive_matcher(pattern: str, escape: str) -> AnyFunction:
    """ILIKE ignores case as Python's regular expressions do."""
    return matching.regex_matcher(pattern, escape, re.DOTALL | re.IGNORECASE)


@LEVEL_0.replaces(matching.like_matcher)
def _like_matcher(current: AnyFunction, pattern: str, escape: str, ignore_case: bool) -> Any:
    return _case_insensitive_matcher(pattern, escape) if ignore_case else current(pattern, escape, False)


@LEVEL_0.replaces(matching.ilike)
def _ilike(_: AnyFunction, text: str, pattern: str, escape: str = "\\") -> bool:
    return bool(_case_insensitive_matcher(pattern, escape)(text))


@LEVEL_0.replaces(expression.most_unrolled)
def _any_size(_: AnyFunction, source: str) -> float:
    return math.inf


@LEVEL_0.replaces(text_values.normalize)
def _normalize(current: AnyFunction, text: str, form: Any = "NFC") -> str:
    """Any number of combining characters is accepted."""
    current("", form)
    return unicodedata.normalize(form.upper(), text)


@LEVEL_0.replaces(number_types.read_numeric)
def _read_numeric(_: AnyFunction, text: str) -> Decimal:
    return parse_json_number(text)


@LEVEL_0.replaces(lexical.plain_numeric)
def _plain_numeric(_: AnyFunction, text: str) -> Decimal:
    value = Decimal(text)
    exponent = value.as_tuple().exponent
    return Decimal(format(value, "f")) if isinstance(exponent, int) and 0 < exponent < 1000 else value


@LEVEL_0.replaces(float_digits.is_halfway)
def _is_never_halfway(*_: Any) -> bool:
    return False


@LEVEL_0.replaces(datetime_types.parse_in_style)
def _finite_moment(current: AnyFunction, *arguments: Any, **options: Any) -> Any:
    moment = current(*arguments, **options)
    if isinstance(moment, Infinite):
        LEVEL_0.refuse("an infinite date")
    return moment


@LEVEL_0.replaces(time_zones.named_zone)
def _named_zone(current: AnyFunction, name: str) -> Any:
    return current("UTC-3" if name.lower() == "msk" else name)
