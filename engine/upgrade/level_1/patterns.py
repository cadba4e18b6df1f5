"""The meaning that regular expressions and SIMILAR TO had at level 1."""

import re
from typing import Any, Final

from exdbsql.engine.query.library import regex_values, similar_patterns
from exdbsql.engine.query.runtime import regular_expressions
from exdbsql.engine.query.runtime.text import check_escape
from exdbsql.engine.upgrade.level_1.regexps.expression import Expression, compiled
from exdbsql.engine.upgrade.level_1.regexps.posix_syntax import PatternReader, with_options
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.memory.caches import text_cache

_REFERENCE: Final = re.compile(r"\\(\d|&|\\)")
_PREFIX: Final = re.compile(r"\*\*\*|\(\?[a-zA-Z]+\)")


@text_cache(512)
def _translated(pattern: str, flags: int) -> Expression:
    if _PREFIX.match(pattern):
        LEVEL_1.refuse("a regular expression with embedded options")
    return compiled("".join(PatternReader(pattern, flags).parts()), flags)


@LEVEL_1.replaces(regular_expressions.regular_expression)
def _regular_expression(_: AnyFunction, pattern: str, flags: str) -> Expression:
    options = with_options(re.DOTALL, flags.replace("g", ""), sqlstate.INVALID_PARAMETER_VALUE)
    return compiled(re.escape(pattern), options & ~re.VERBOSE) if "q" in flags else _translated(pattern, options)


@LEVEL_1.replaces(regular_expressions.regexp_like)
def _regexp_like(_: AnyFunction, text: str, pattern: str) -> bool:
    return _translated(pattern, re.DOTALL).is_found_in(text)


@LEVEL_1.replaces(regular_expressions.regexp_ilike)
def _regexp_ilike(_: AnyFunction, text: str, pattern: str) -> bool:
    return _translated(pattern, re.DOTALL | re.IGNORECASE).is_found_in(text)


def _replacement(new: str) -> str:
    r"""``\0`` is the whole match."""
    return _REFERENCE.sub(lambda found: "\\&" if found[1] == "0" else found[0], new)


@LEVEL_1.replaces(regex_values.regexp_replace)
def _regexp_replace(current: AnyFunction, text: str, pattern: str, new: str, *flags: str) -> Any:
    return current(text, pattern, _replacement(new), *flags)


@LEVEL_1.replaces(regex_values.regexp_replace_from)
def _regexp_replace_from(current: AnyFunction, text: str, pattern: str, new: str, start: int, *more: Any) -> Any:
    """``^`` matches at the start position."""
    return text[: start - 1] + current(text[start - 1 :], pattern, _replacement(new), min(start, 1), *more)


@LEVEL_1.replaces(regex_values.regexp_count)
def _regexp_count(current: AnyFunction, text: str, pattern: str, start: int = 1, flags: str = "") -> Any:
    """A start outside the text is its nearest end."""
    return current(text, pattern, max(1, min(start, len(text) + 1)), flags)


@LEVEL_1.replaces(regex_values.regexp_instr)
def _regexp_instr(
    current: AnyFunction,
    text: str,
    pattern: str,
    start: int = 1,
    n: int = 1,
    behind: int = 0,
    flags: str = "",
    group: int = 0,
) -> Any:
    start = min(start, len(text) + 1)
    return current(text, pattern, start, n, behind, flags, _group(text, pattern, start, n, flags, group))


@LEVEL_1.replaces(regex_values.regexp_substr)
def _regexp_substr(
    current: AnyFunction, text: str, pattern: str, start: int = 1, n: int = 1, flags: str = "", group: int = 0
) -> Any:
    start = min(start, len(text) + 1)
    return current(text, pattern, start, n, flags, _group(text, pattern, start, n, flags, group))


def _group(text: str, pattern: str, start: int, n: int, flags: str, group: int) -> int:
    """The number is checked only if there is a match, and a pattern without groups has no group 1."""
    if not regex_values.regexp_instr(text, pattern, start, n, 0, flags):
        return 0
    found = regular_expressions.regular_expression(pattern, flags).search(text)
    return 2 if group == 1 and found is not None and not found.re.groups else group


@LEVEL_1.replaces(similar_patterns.similar_to)
def _similar_to(_: AnyFunction, text: str, pattern: str, escape: str = "\\") -> bool:
    return _translated(_similar_source(pattern, escape), re.DOTALL).is_all_of(text)


@LEVEL_1.replaces(similar_patterns.similar_to_escape)
def _similar_to_escape(_: AnyFunction, pattern: str, escape: str = "\\") -> str:
    return f"^{_similar_source(pattern, escape)}$"


@text_cache(512)
def _similar_source(pattern: str, escape: str) -> str:
    """The escape character makes any character literal."""
    check_escape(escape)
    out, i, in_class = [], 0, False
    while i < len(pattern):
        c = pattern[i]
        if escape and c == escape:
            i += 1
            if i == len(pattern):
                raise DataError("SIMILAR TO pattern must not end with escape character", sqlstate="22025")
            if pattern[i] == '"':
                raise NotSupportedError("a part between escaped double quotes in SIMILAR TO is not supported")
            out.append(re.escape(pattern[i]))
        elif in_class:
            in_class = c != "]"
            out.append("\\\\" if c == "\\" else c)
        elif c == "[":
            in_class = True
            out.append(c)
        else:
            out.append(".*" if c == "%" else "." if c == "_" else c if c in "()|*+?{}," else re.escape(c))
        i += 1
    source = "".join(out)
    return f"(?:{source})"
