"""Parses the options of EXPLAIN: ANALYZE, VERBOSE, PYTHON or a list in parentheses."""

from __future__ import annotations

from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, invalid_option
from exdbsql.schema.lexer.tokens import scan, tokenize
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.utility_reader import UtilityReader

_SWITCHES: Final = ("analyze", "verbose", "costs", "settings", "buffers", "wal", "timing", "summary", "generic_plan")
_TRUTH: Final = {"true": True, "on": True, "1": True, "false": False, "off": False, "0": False}


@lazy_dataclass(frozen=True)
class ExplainOptions:
    """PostgreSQL's options of EXPLAIN.

    Attributes:
        start: the offset of the statement in the text.
        python: show the generated function.
        buffers, wal: add no output. A statement reads no pages, and only its commit writes the log.
    """

    start: int
    timing: bool
    summary: bool
    python: bool
    analyze: bool = False
    verbose: bool = False
    costs: bool = True
    settings: bool = False
    buffers: bool = False
    wal: bool = False
    generic_plan: bool = False
    format: str = "text"


def read_explain(sql: str) -> ExplainOptions | None:
    """The options of an EXPLAIN; None for another statement.

    Raises:
        ProgrammingError: an unknown option (42601), or a wrong value or combination (22023).
    """
    first = next(scan(sql), None)
    if first is None or not first.is_word("explain"):
        return None
    reader = UtilityReader(sql, tokenize(sql))
    reader.take()
    if reader.key == "(" and reader.peek() not in (END, "select", "values", "with", "table", "("):
        given = _in_parentheses(reader)
    else:
        given = {"analyze": bool(reader.accept_one_of("analyze", "analyse")), "verbose": bool(reader.accept("verbose"))}
    analyze, python = given.get("analyze", False), bool(reader.accept("python"))
    if reader.next_is("explain"):
        raise reader.error(expected="a statement")
    options = ExplainOptions(reader.start, python=python, **({"timing": analyze, "summary": analyze} | given))
    if (options.wal or options.timing) and not analyze:
        raise invalid_option(f"EXPLAIN option {'WAL' if options.wal else 'TIMING'} requires ANALYZE")
    if options.generic_plan and analyze:
        raise invalid_option("EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together")
    if python and options.format != "text":
        raise invalid_option("EXPLAIN PYTHON requires the text format")
    return options


def _in_parentheses(reader: UtilityReader) -> dict[str, Any]:
    given: dict[str, Any] = {}
    for _ in reader.items():
        if _ends_option(reader):
            raise reader.error(expected="an option")
        token = reader.take()
        name = "analyze" if token.value == "analyse" else token.value
        with reader.locating(token):
            given[name] = _value(name, None if _ends_option(reader) else reader.take().value)
    return given


def _ends_option(reader: UtilityReader) -> bool:
    return reader.key in (END, ",", ")")


def _value(name: str, value: str | None) -> str | bool:
    if name in _SWITCHES:
        if value is not None and value.lower() not in _TRUTH:
            raise ProgrammingError(f"{name} requires a Boolean value", sqlstate=sqlstate.SYNTAX_ERROR)
        return value is None or _TRUTH[value.lower()]
    if name != "format":
        raise ProgrammingError(f'unrecognized EXPLAIN option "{name}"', sqlstate=sqlstate.SYNTAX_ERROR)
    if value is None:
        raise ProgrammingError("format requires a parameter", sqlstate=sqlstate.SYNTAX_ERROR)
    if value.lower() not in ("text", "json", "yaml", "xml"):
        raise invalid_option(f'unrecognized value for EXPLAIN option "format": "{value}"')
    return value.lower()
