"""The current DateStyle and TimeZone: the order of day, month and year in input, the output format and the zone.

A session sets `current` while it runs. Definitions and index keys, which every node computes, use `ISO_ONLY`. They
therefore do not depend on the session, the time zone database or the version of exdbsql.
"""

from collections.abc import Callable
from contextvars import Context, ContextVar, copy_context
from datetime import tzinfo
from typing import Any, Final

from exdbsql.schema.errors import invalid_option
from exdbsql.schema.memory.long_texts import split_lazily
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class DateStyle:
    """The values of the settings DateStyle, IntervalStyle, TimeZone, bytea_output and xmloption.

    Attributes:
        output: ``ISO``, ``SQL``, ``Postgres`` or ``German``.
        order: ``MDY``, ``DMY`` or ``YMD``; None refuses all input but ISO 8601.
        spellings: if given, it receives each input that is not ISO 8601, with its ISO spelling.
        zone: the time zone; None for UTC.
        reads_infinity: whether ``infinity`` and ``-infinity`` are valid input.
        iso_intervals: whether intervals are written as ISO 8601 durations.
        escapes_bytes: whether bytea values are written in the escape format.
        on_date: if given, it is called with each date or timestamp that is not ISO 8601, and with the order.
        needs_xml_document: whether the input of xml must be a document, and not just content.
    """

    output: str
    order: str | None
    spellings: dict[str, str] | None = None
    zone: tzinfo | None = None
    reads_infinity: bool = True
    iso_intervals: bool = False
    escapes_bytes: bool = False
    on_date: Callable[[str, str], None] | None = None
    needs_xml_document: bool = False

    def __str__(self) -> str:
        return f"{self.output}, {self.order}"

    def run[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Call `work` with this style in force."""
        context = copy_context()  # no interrupt can leave the style behind in the caller's context
        context.run(current.set, self)
        return context.run(work, *arguments)


DEFAULT: Final = DateStyle("ISO", "MDY")
ISO_ONLY: Final = DateStyle("ISO", None, reads_infinity=False)
ISO_LITERALS: Final = DateStyle("ISO", None)
"""The style in which the literals of a new definition are validated."""
current: Final[ContextVar[DateStyle]] = ContextVar("exdbsql_date_style", default=DEFAULT)

_OUTPUTS: Final = {"iso": "ISO", "sql": "SQL", "postgres": "Postgres", "postgresql": "Postgres", "german": "German"}
_ORDERS: Final = {
    "ymd": "YMD",
    **dict.fromkeys(("dmy", "euro", "european"), "DMY"),
    **dict.fromkeys(("mdy", "us", "noneuro", "noneuropean"), "MDY"),
}


def run_in[T](variables: Context, work: Callable[..., T], *arguments: Any) -> T:
    """Call `work` in a copy of the current context variables, and keep the style that it sets."""
    try:
        return variables.run(work, *arguments)
    finally:
        if (style := variables.get(current, DEFAULT)) is not current.get():
            current.set(style)


def parse_date_style(value: str, before: DateStyle = DEFAULT) -> DateStyle:
    """The style after ``SET DateStyle = value``. A part that `value` omits stays as in `before`.

    Raises:
        ProgrammingError: 22023, an unknown word or two conflicting ones.
    """
    words = {word.strip().strip('"').lower() for word in split_lazily(value, ",")}
    outputs = {_OUTPUTS[word] for word in words if word in _OUTPUTS}
    orders = {_ORDERS[word] for word in words if word in _ORDERS}
    if len(outputs) > 1 or len(orders) > 1 or words - {*_OUTPUTS, *_ORDERS, "default"}:
        raise invalid_option(
            f'invalid value for parameter "DateStyle": "{value}"',
            hint="Give one of ISO, SQL, Postgres and German, one of MDY, DMY and YMD, or both: 'ISO, DMY'.",
        )
    if "default" in words:
        before = DEFAULT
    order = orders.pop() if orders else "DMY" if "german" in words else before.order
    style = DateStyle(outputs.pop() if outputs else before.output, order)
    return DEFAULT if style == DEFAULT else style
