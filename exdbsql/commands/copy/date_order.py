"""Notices a file whose dates are valid in more than one order of day and month, such as ``04.03.2024``.

The parser reports only spellings other than ISO 8601, so ISO dates cost nothing.
"""

import re
from collections.abc import Callable
from dataclasses import replace
from datetime import date
from typing import Any, Final

from exdbsql.schema.values import date_style
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.datetime_text import BadSpelling, read_moment

_OTHER_ORDERS: Final = {"MDY": ("DMY",), "DMY": ("MDY",), "YMD": ("DMY", "MDY")}
_DAY_AND_MONTH: Final = re.compile(r"(?<![\d:./-])(\d\d?)[-/., ]+(\d\d?)(?![\d:])", re.ASCII)


class DateOrder:
    """Examines the dates of one COPY FROM. One date that only the session's order can read settles the order."""

    def __init__(self) -> None:
        self._style: date_style.DateStyle | None = None
        self._notice: str | None = None
        self._is_settled = False

    def examine(self, read: Callable[..., object], *arguments: Any) -> None:
        """Call `read`, which parses a part of the input. The caller must provide a copy of its context variables."""
        self._style = self._style or replace(date_style.current.get(), on_date=self._note)
        date_style.current.set(self._style)
        read(*arguments)

    def notices(self) -> list[str]:
        """One notice about the first ambiguous date, or none."""
        return [] if self._is_settled or self._notice is None else [self._notice]

    def _note(self, text: str, order: str) -> None:
        if self._is_settled or (order != "YMD" and not self._may_matter(text)):
            return
        others = {other: day for other in _OTHER_ORDERS[order] if (day := _read(text, other)) is not None}
        self._is_settled = not others
        own = None if self._notice else _read(text, order)
        for other, day in others.items():
            if self._notice is None and day != own:
                self._notice = (
                    f'NOTICE: "{shortened(text.strip())}" is read as {own}, because DateStyle has the order {order}; '
                    f"if it means {day}, load the data again after SET DateStyle = {other}"
                )

    def _may_matter(self, text: str) -> bool:
        """A quick test whether a date can be the first ambiguous one, or can settle the order of day and month."""
        found = _DAY_AND_MONTH.search(text)
        return found is not None and (self._notice is None or max(int(found[1]), int(found[2])) > 12)


def _read(text: str, order: str) -> date | None:
    try:
        return read_moment(text, order, date_only=True).date()
    except BadSpelling, ValueError, OverflowError:
        return None
